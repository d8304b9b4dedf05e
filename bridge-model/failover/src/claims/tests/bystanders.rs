//! Rule CL8 among three gateways, of which one is silent.

use super::*;

/// Returns three gateways with leases. All VLANs are leased to gw-1, whose switch port lacks VLAN 1.
fn trio() -> Net {
    let mut net = Net::default();
    let fault = HostFault { withdrawn: VlanId::all().take(1).collect(), ..HostFault::default() };
    let faults = Faults::from([((name("gw"), name("gw-1")), fault)]);
    for number in [1, 2, 3] {
        net.start(number, site(&[1, 2, 3], 100, ""), Some(7));
        net.lease(number, Some(if number == 1 { VlanSet::all() } else { VlanSet::default() }));
        net.change(number, |node| node.facts.trunk_faults = faults.clone());
    }
    name_holders(&mut net, &[1, 2, 3]);
    net.run(3);
    net
}

fn name_holders(net: &mut Net, numbers: &[u8]) {
    for node in net.nodes.values_mut() {
        node.facts.holders = numbers.iter().map(|number| name(&format!("gw-{number}"))).collect();
    }
}

/// Returns a trio in which `dead` has been silent for a while, and the number of the survivor beside gw-1.
fn without(dead: u8) -> (Net, u8) {
    let mut net = trio();
    net.nodes.remove(&dead);
    net.run(3);
    (net, 5 - dead)
}

#[test]
fn cl8_missing_vlan_moves_a_hold_time_after_a_silent_sibling_is_fenced() {
    for dead in [2, 3] {
        let (mut net, survivor) = without(dead);
        name_holders(&mut net, &[1, survivor]);
        (0..90).for_each(|_| net.step());
        assert_eq!(net.counts(), [ALL, 0]);
        net.run(1);
        assert_eq!(net.counts(), [ALL - 1, 1]);
    }
}

#[test]
fn cl8_silent_sibling_is_passed_over_only_by_a_holder_with_a_lease() {
    for (holders, has_lease) in [(&[1, 2, 3][..], true), (&[1], true), (&[1, 2], false)] {
        let (mut net, survivor) = without(3);
        name_holders(&mut net, holders);
        net.change(survivor, |node| node.facts.has_lease = has_lease);
        net.run(6);
        assert_eq!(net.counts(), [ALL, 0]);
    }
}
