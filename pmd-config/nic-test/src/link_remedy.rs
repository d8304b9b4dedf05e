//! The remedy for a failed check "link down and up", which depends on the NIC.

use rte_rs::NicReport;

/// `address` is the NIC's PCI address. A kernel interface has no `nic`.
pub(crate) fn of(address: &str, nic: Option<&NicReport>) -> String {
    match nic {
        Some(NicReport { kept_link: Some(kept), .. }) => kept.remedy(address),
        Some(NicReport { may_return_late: true, .. }) => {
            "use optics, because the driver brings a link back without autonegotiation".to_owned()
        }
        _ => "use LACP on this port, so that the switch notices a stalled gateway".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use rte_rs::KeptLink;

    use super::*;

    #[test]
    fn lacp_is_advised_only_if_the_nic_has_no_known_cause() {
        for (kept_link, may_return_late, expected) in [
            (Some(KeptLink::ByFirmware), false, "-d 0000:5e:00.0 set KEEP_ETH_LINK_UP_P1=0"),
            (None, true, "use optics"),
            (None, false, "use LACP"),
        ] {
            let nic = NicReport { kept_link, may_return_late, ..NicReport::default() };
            let remedy = of("0000:5e:00.0", Some(&nic));
            assert!(remedy.contains(expected), "{remedy}");
        }
    }
}
