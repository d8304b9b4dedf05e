//! Conditions of NICs.

use bridge_model::types::Name;
use rte_rs::NicReport;

use crate::state::conditions::{Condition, Reason};
use crate::state::{Observed, Reading, Shared, SiteView};

pub(super) fn conditions(
    shared: &Shared,
    site: &SiteView,
    observed: &Observed,
    list: &mut Vec<Condition>,
) {
    for (id, interface) in shared.interfaces.all().iter() {
        let Some(nic) = interface.nic() else { continue };
        let damaged =
            |reading: &Reading| reading.damaged.get(id.index()).copied().unwrap_or_default();
        list.extend(nic_conditions(
            &interface.name,
            &nic,
            site,
            observed.window.per_second(damaged),
        ));
    }
}

fn nic_conditions(
    name: &Name,
    nic: &NicReport,
    site: &SiteView,
    damaged_rate: f64,
) -> Vec<Condition> {
    let condition = |reason, message| Condition::new(reason, format!("interfaces/{name}"), message);
    let mut list = Vec::new();
    if damaged_rate > 0.0 {
        let message = format!("{damaged_rate:.1} frames/s arrive damaged or too long");
        list.push(condition(Reason::ReceiveErrors, message));
    }
    // Only ports need promiscuous mode. An underlay link needs just its own MAC.
    if !nic.is_promiscuous
        && let Some(port) = site.ports.iter().find(|port| {
            port.members.contains(name) || port.members.is_empty() && port.interface == *name
        })
    {
        let message = format!("{} needs promiscuous mode, which this NIC refuses", port.object());
        list.push(condition(Reason::NotPromiscuous, message));
    }
    list
}

/// Returns a suffix for the missed-frames message, naming the control traffic that shares the NIC's data queues.
pub(super) fn also_missed(nic: Option<&NicReport>) -> String {
    let sharing = nic.and_then(NicReport::unprotected_text);
    sharing.map(|sharing| format!(", from queues that also carry {sharing}")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use rte_rs::ControlTraffic;

    use super::*;
    use crate::state::testing;

    const GOOD: NicReport = NicReport {
        speed_mbps: None,
        queue_pairs: 1,
        is_promiscuous: true,
        unprotected: Vec::new(),
    };

    fn reasons(interface: &str, nic: &NicReport, damaged_rate: f64) -> Vec<Reason> {
        let site = "hosts: [{name: gw-a}]\ngatewayBridges: [{name: gw}]\n\
                    lags: [{name: bond0, members: [{host: gw-a, interface: eth2}]}]\n\
                    trunks: [{name: t1, gatewayBridge: gw, host: gw-a, interface: eth1},\n\
                    \x20 {name: t2, gatewayBridge: gw, lag: bond0}]";
        let site = testing::shared(site, &["eth1", "eth2", "eth3"]).site();
        let found = nic_conditions(&interface.parse().unwrap(), nic, &site, damaged_rate);
        found.into_iter().map(|condition| condition.reason).collect()
    }

    #[test]
    fn non_promiscuous_nic_is_reported_only_if_a_port_uses_it() {
        let filtering = NicReport { is_promiscuous: false, ..GOOD };
        assert_eq!(reasons("eth1", &filtering, 0.0), [Reason::NotPromiscuous]);
        assert_eq!(reasons("eth2", &filtering, 0.0), [Reason::NotPromiscuous]);
        assert_eq!(reasons("eth3", &filtering, 0.0), []);
        assert_eq!(reasons("eth1", &GOOD, 0.0), []);
    }

    #[test]
    fn damaged_frames_are_reported_while_they_arrive() {
        assert_eq!(reasons("eth3", &GOOD, 0.5), [Reason::ReceiveErrors]);
    }

    #[test]
    fn missed_frames_message_names_control_traffic_on_the_same_queues() {
        let unprotected = vec![ControlTraffic::Lacp, ControlTraffic::Bfd6];
        let text = also_missed(Some(&NicReport { unprotected, ..GOOD }));
        assert_eq!(text, ", from queues that also carry LACP, BFD over IPv6");
        assert_eq!(also_missed(Some(&GOOD)), "");
    }
}
