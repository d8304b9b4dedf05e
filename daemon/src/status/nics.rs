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
        if let Some(message) = link_mismatch(&nic, interface.config.nic.speed, interface.is_up()) {
            let object = format!("interfaces/{}", interface.name);
            list.push(Condition::new(Reason::LinkSettingIgnored, object, message));
        }
    }
}

/// Compares the link with the node file's `speed`. An ignored setting is not reported while the link is as wanted.
fn link_mismatch(nic: &NicReport, wanted_mbps: Option<u32>, is_up: bool) -> Option<String> {
    if !is_up {
        return nic.ignored.map(|ignored| format!("the link is down, and {ignored}"));
    }
    let (wanted, actual) = wanted_mbps.zip(nic.speed_mbps)?;
    (wanted != actual).then(|| format!("the link runs at {actual} Mbit/s, but `speed` is {wanted}"))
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
    if !nic.refused.is_empty() {
        let keys = nic.refused.join("` and `");
        let message = format!("the NIC runs without `{keys}`, which its driver refuses");
        let remedy =
            Some(format!("Remove `{keys}` from the interface, and set the switch port instead."));
        list.push(Condition { remedy, ..condition(Reason::LinkSettingIgnored, message) });
    }
    if nic.needs_autoneg {
        let message = "the driver cannot restore autonegotiation, so the link stays up when a worker stalls or \
                       transit starts; use a link that needs none, or restart sluiced if the switch port was just slow";
        list.push(condition(Reason::LinkSettingIgnored, message.to_owned()));
    }
    // An underlay link needs promiscuous mode only on a LAG, whose MAC is not that of a member.
    let port = site.ports.iter().find(|port| {
        port.members.contains(name) || port.members.is_empty() && port.interface == *name
    });
    let link = || site.links_on_lag_member(name).next().map(|link| link.port_name().to_string());
    if !nic.is_promiscuous
        && let Some(user) = port.map(|port| port.object().to_string()).or_else(link)
    {
        let message = format!("{user} needs promiscuous mode, which this NIC refuses");
        list.push(condition(Reason::NotPromiscuous, message));
    }
    list
}

/// Returns a suffix for the missed-frames message, naming the control traffic that shares the NIC's data queues.
pub(super) fn also_missed(nic: Option<&NicReport>) -> String {
    let sharing = nic.and_then(NicReport::unprotected_text);
    sharing.map_or_default(|sharing| format!(", from queues that also carry {sharing}"))
}

#[cfg(test)]
mod tests {
    use rte_rs::{ControlTraffic, IgnoredSetting};

    use super::*;
    use crate::state::testing;

    const GOOD: NicReport = NicReport {
        speed_mbps: None,
        ignored: None,
        refused: Vec::new(),
        needs_autoneg: false,
        may_return_late: false,
        kept_link: None,
        queue_pairs: 1,
        is_promiscuous: true,
        unprotected: Vec::new(),
    };

    fn reasons(interface: &str, nic: &NicReport, damaged_rate: f64) -> Vec<Reason> {
        let site = "hosts: [{name: gw-a, underlay: [{interface: eth3, addresses: 192.0.2.1/24},\n\
                    \x20 {lag: bond1, addresses: 198.51.100.1/24}]}]\ngatewayBridges: [{name: gw}]\n\
                    lags: [{name: bond0, members: [{host: gw-a, interface: eth2}]},\n\
                    \x20 {name: bond1, members: [{host: gw-a, interface: eth4}]}]\n\
                    trunks: [{name: t1, gatewayBridge: gw, host: gw-a, interface: eth1},\n\
                    \x20 {name: t2, gatewayBridge: gw, lag: bond0}]";
        let site = testing::shared(site, &["eth1", "eth2", "eth3", "eth4"]).site();
        let found = nic_conditions(&interface.parse().unwrap(), nic, &site, damaged_rate);
        found.into_iter().map(|condition| condition.reason).collect()
    }

    #[test]
    fn non_promiscuous_nic_is_reported_only_if_a_port_or_lag_uses_it() {
        let filtering = NicReport { is_promiscuous: false, ..GOOD };
        assert_eq!(reasons("eth1", &filtering, 0.0), [Reason::NotPromiscuous]);
        assert_eq!(reasons("eth2", &filtering, 0.0), [Reason::NotPromiscuous]);
        assert_eq!(reasons("eth3", &filtering, 0.0), []);
        assert_eq!(reasons("eth4", &filtering, 0.0), [Reason::NotPromiscuous]);
        assert_eq!(reasons("eth1", &GOOD, 0.0), []);
    }

    #[test]
    fn ignored_setting_is_reported_only_if_the_link_is_down_or_at_another_speed() {
        let ignored = Some(IgnoredSetting::Speed);
        let nic = NicReport { speed_mbps: Some(10_000), ignored, ..GOOD };
        assert_eq!(link_mismatch(&nic, Some(10_000), true), None);
        assert_eq!(
            link_mismatch(&nic, Some(25_000), true).unwrap(),
            "the link runs at 10000 Mbit/s, but `speed` is 25000"
        );
        assert!(link_mismatch(&nic, Some(10_000), false).unwrap().contains("ignores `speed`"));
        for is_up in [true, false] {
            assert_eq!(link_mismatch(&GOOD, Some(10_000), is_up), None);
        }
    }

    #[test]
    fn link_that_no_longer_follows_the_watchdog_is_reported() {
        let kept_up = NicReport { needs_autoneg: true, ..GOOD };
        assert_eq!(reasons("eth2", &kept_up, 0.0), [Reason::LinkSettingIgnored]);
    }

    #[test]
    fn refused_link_setting_is_reported() {
        let nic = NicReport { refused: vec!["flow_control"], ..GOOD };
        assert_eq!(reasons("eth1", &nic, 0.0), [Reason::LinkSettingIgnored]);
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
