//! Tests of the wire formats against vectors from standards and captures, and against arbitrary bytes.

#[cfg(test)]
mod bfd;
#[cfg(test)]
mod checksum;
#[cfg(test)]
mod differential;
#[cfg(test)]
mod icmp;
#[cfg(test)]
mod inner;
#[cfg(test)]
mod ip;
#[cfg(test)]
mod lacpdu;
#[cfg(test)]
mod lldp;
#[cfg(test)]
mod membership;
#[cfg(test)]
mod neighbor;
#[cfg(test)]
mod support;
#[cfg(test)]
mod tunnel;
