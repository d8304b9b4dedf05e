//! Merges the findings of several hosts, so that each cause is printed once.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::fmt::Write as _;

use bridge_model::catalog::condition::Reason;
use bridge_model::text::{Escaped, abridge};
use proto::v1::Condition;
use proto::v1::condition::Severity;

use super::{Finding, LISTED_MAX, findings};
use crate::output::{Colour, indented};

/// A finding that one or more hosts report.
struct Merged<'a> {
    finding: Finding<'a>,
    hosts: Vec<&'a str>,
    /// The other wordings of the cause, each with its hosts.
    variants: Vec<(&'a str, Vec<&'a str>)>,
}

impl<'a> Merged<'a> {
    fn add(&mut self, host: &'a str, other: Finding<'a>) {
        if !self.hosts.contains(&host) {
            self.hosts.push(host);
        }
        let message = other.cause.message.as_str();
        if let Some((_, hosts)) = self.variants.iter_mut().find(|(known, _)| *known == message) {
            hosts.push(host);
        } else if message != self.finding.cause.message {
            self.variants.push((message, vec![host]));
        }
        let consequences = &mut self.finding.consequences;
        let known: HashSet<_> =
            consequences.iter().map(|&one| (&one.reason, &one.object)).collect();
        let all = other.consequences.into_iter();
        consequences.extend(all.filter(|&one| !known.contains(&(&one.reason, &one.object))));
        consequences.sort_by_key(|&one| (Reverse(one.severity), &one.reason));
    }

    fn text(&self, colour: Colour) -> String {
        let mut text = self.finding.text(colour);
        for (message, hosts) in self.variants.iter().take(LISTED_MAX) {
            _ = writeln!(text, "       also    on {}: {}", named(hosts), indented(message, 15));
        }
        if self.variants.len() > LISTED_MAX {
            text.push_str("       also    more, which -o wide lists\n");
        }
        text
    }
}

fn named<'a>(hosts: impl IntoIterator<Item = &'a &'a str>) -> String {
    abridge(hosts.into_iter().map(|host| Escaped(host)), LISTED_MAX)
}

/// Formats the warnings and errors of `hosts`, worst first. What follows from another host's fault is one line there.
/// Single points of failure follow, because they explain a verdict without a backup.
pub(crate) fn text(hosts: &[(&str, &[Condition])], colour: Colour) -> String {
    // Every member reports the VLANs' conditions, but only the host at fault knows their cause.
    let conditions = hosts.iter().flat_map(|(_, conditions)| *conditions);
    let explained =
        conditions.filter(|one| one.cause.is_some() && one.object.starts_with("gatewayBridges/"));
    let explained: HashSet<_> = explained.map(|one| (&one.reason, &one.object)).collect();
    let mut all: Vec<(&str, Finding<'_>)> = Vec::new();
    for (host, conditions) in hosts {
        all.extend(findings(conditions).into_iter().map(|finding| (*host, finding)));
    }
    all.retain(|(_, one)| {
        (one.severity > Severity::Info || one.cause.reason == Reason::SingleFailure.word())
            && !explained.contains(&(&one.cause.reason, &one.cause.object))
    });
    all.sort_by_key(|(_, one)| Reverse(one.severity));
    let at_fault = all
        .iter()
        .filter(|(_, one)| one.severity > Severity::Info && one.cause.cause_host.is_none());
    let at_fault: HashSet<&str> = at_fault.map(|(host, _)| *host).collect();

    let (mut merged, mut positions) = (Vec::<Merged<'_>>::new(), HashMap::<_, usize>::new());
    let mut affected = HashMap::<&str, BTreeSet<&str>>::new();
    for (host, finding) in all {
        let cause = finding.cause;
        if let Some(other) = cause.cause_host.as_deref().filter(|other| at_fault.contains(other)) {
            affected.entry(other).or_default().insert(host);
        } else if let Some(at) = positions.get(&(&cause.reason, &cause.object)) {
            merged[*at].add(host, finding);
        } else {
            positions.insert((&cause.reason, &cause.object), merged.len());
            merged.push(Merged { finding, hosts: vec![host], variants: Vec::new() });
        }
    }
    let mut text = String::new();
    for section in merged.chunk_by(|a, b| a.hosts == b.hosts) {
        let hosts = &section[0].hosts;
        _ = writeln!(text, "\n== {} ==", named(hosts));
        text.extend(section.iter().map(|one| one.text(colour)));
        for (host, others) in hosts.iter().filter_map(|host| affected.remove_entry(host)) {
            _ = writeln!(text, "  as a result, {} cannot reach {}", named(&others), Escaped(host));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::tests::condition;
    use super::*;

    #[test]
    fn cause_that_touches_several_hosts_is_printed_once() {
        let warning = |reason, object, cause| condition(Severity::Warning, reason, object, cause);
        let mtu = |message: &str| Condition {
            message: message.to_owned(),
            ..warning("PATH_MTU", "host", "")
        };
        let vlans = |cause| warning("VLANS_DOWN", "gatewayBridges/gw", cause);
        let tunnel =
            Condition { cause_host: Some("c".to_owned()), ..warning("TUNNEL_DOWN", "hosts/c", "") };
        let healthy = [vlans(""), tunnel, mtu("to c")];
        let faulty = [
            condition(Severity::Error, "LINK_DOWN", "%up0", ""),
            vlans("LINK_DOWN %up0"),
            mtu("to a, b"),
        ];

        let text = text(&[("a", &healthy), ("b", &healthy), ("c", &faulty)], Colour::Off);

        let expected = "
== c ==
  !! %up0: about %up0   [LINK_DOWN]
       effect  of LINK_DOWN
       also    gatewayBridges/gw: about gatewayBridges/gw   [VLANS_DOWN]
  as a result, a, b cannot reach c

== a, b, c ==
  !  host: to c   [PATH_MTU]
       effect  of PATH_MTU
       also    on c: to a, b
";
        assert_eq!(text, expected);
    }

    #[test]
    fn missing_backup_is_the_only_note_that_is_printed() {
        let notes = ["SINGLE_FAILURE", "TRUNK_UNMONITORED"]
            .map(|reason| condition(Severity::Info, reason, "gatewayBridges/gw", ""));

        let expected = "
== a, b ==
  -  gatewayBridges/gw: about gatewayBridges/gw   [SINGLE_FAILURE]
       effect  of SINGLE_FAILURE
";
        assert_eq!(text(&[("a", &notes), ("b", &notes)], Colour::Off), expected);
    }
}
