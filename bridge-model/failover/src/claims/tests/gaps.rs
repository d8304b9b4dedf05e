//! Tests of how a sibling's claims date the start of a gap.

use super::*;

const ROUND: Duration = Duration::from_millis(200);

#[test]
fn resigned_sibling_counts_as_forwarding_only_while_its_trunk_passes_claims() {
    for (link, hidden_gap) in [(Link::Up, Duration::ZERO), (Link::Down, Duration::from_secs(2))] {
        let mut net = Net::pair("");
        // Neither can take over, so both go on claiming their VIDs.
        net.set(1, Setting::Drained(true));
        net.set(2, Setting::Drained(true));
        net.change(2, |node| node.view.interfaces[0].link = link);
        net.run(2);

        let (last, _) = net.nodes[&1].claims.last_forwarded(net.now).into_keys().max().unwrap();
        assert!(net.now.abs_diff(last + hidden_gap) <= ROUND, "{link:?}: {last:?}");
    }
}

#[test]
fn underlay_counts_as_lost_since_its_last_answer_unless_it_has_lost_carrier() {
    for has_carrier in [true, false] {
        let mut net = Net::pair("");
        net.change(2, |node| node.facts.has_underlay = true);
        net.run(3);
        net.change(2, |node| {
            node.facts.has_underlay = false;
            node.facts.unusable.extend((!has_carrier).then(|| name("gw")));
        });
        (0..5).for_each(|_| net.step());

        let lost = net.nodes[&1].claims.underlay_lost(&name("gw"), &name("gw-2"));
        assert_eq!(lost.map(|since| net.now.abs_diff(since).as_secs()), has_carrier.then_some(2));
    }
}
