//! Tests of the site, its replicated state machine and its compiler. The cases of the forwarding rules are in
//! `fwd/tests/it/rules`, where they run on the pipeline.

#[cfg(test)]
mod compiled;
#[cfg(test)]
mod distribution;
#[cfg(test)]
mod overlay_sites;
#[cfg(test)]
mod plans;
#[cfg(test)]
mod port_modes;
#[cfg(test)]
mod replicated;
#[cfg(test)]
mod support;
#[cfg(test)]
mod topology;
