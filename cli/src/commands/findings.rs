//! Conditions as people read them: one finding for each cause, with its consequences under it.

use std::collections::HashMap;
use std::fmt::Write as _;

use bridge_model::catalog::condition::Reason;
use bridge_model::text::Escaped;
use proto::v1::Condition;
use proto::v1::condition::Severity;

use crate::output::{Colour, Tone, indented, span};

/// How many objects a line of consequences names.
const NAMED: usize = 4;

/// What a host says once for each peer that it cannot reach.
const OF_PEERS: [Reason; 4] =
    [Reason::TunnelDown, Reason::TunnelNoRoute, Reason::NeighborUnresolved, Reason::MemberSilent];

/// For each of those reasons that many peers have without a known cause, its first condition.
fn crowds(conditions: &[Condition]) -> HashMap<&str, usize> {
    let crowd = |reason: Reason| {
        let all = conditions.iter().enumerate();
        let mut alike = all.filter(|(_, one)| one.cause.is_none() && one.reason == reason.word());
        let (first, _) = alike.next()?;
        (alike.count() >= NAMED).then_some((reason.word(), first))
    };
    OF_PEERS.into_iter().filter_map(crowd).collect()
}

/// A condition that no other explains, and those that it explains.
#[derive(Debug)]
pub(super) struct Finding<'a> {
    cause: &'a Condition,
    consequences: Vec<&'a Condition>,
    /// Of the worst of them all.
    pub(super) severity: Severity,
}

/// The findings in `conditions`, worst first as they are. Many unreachable peers are one.
pub(super) fn findings(conditions: &[Condition]) -> Vec<Finding<'_>> {
    let listed = conditions.iter().enumerate().rev();
    let listed: HashMap<_, _> = listed.map(|(at, one)| ((&one.reason, &one.object), at)).collect();
    let mut findings: Vec<Finding<'_>> = Vec::new();
    let crowds = crowds(conditions);
    let mut places = HashMap::new();
    for (at, condition) in conditions.iter().enumerate() {
        // A status that is too long may have lost the cause.
        let cause = condition.cause.as_ref();
        let head = cause.and_then(|cause| listed.get(&(&cause.reason, &cause.object)).copied());
        let head = head.unwrap_or(at);
        let head = crowds.get(&*conditions[head].reason).copied().unwrap_or(head);
        let place = *places.entry(head).or_insert_with(|| {
            let (cause, severity) = (&conditions[head], condition.severity());
            findings.push(Finding { cause, consequences: Vec::new(), severity });
            findings.len() - 1
        });
        if head != at {
            findings[place].consequences.push(condition);
        }
    }
    findings
}

impl Finding<'_> {
    /// The cause in full, and a line for each kind of consequence.
    pub(super) fn text(&self, colour: Colour) -> String {
        let mut text = marked(self.cause, self.severity, colour);
        for alike in self.consequences.chunk_by(|a, b| a.reason == b.reason) {
            let [first, ..] = alike else { continue };
            let named: Vec<&str> = alike.iter().take(NAMED).map(|one| &*one.object).collect();
            _ = write!(text, "       also    {}", Escaped(&named.join(", ")));
            if alike.len() > NAMED {
                _ = write!(text, " and {} more", alike.len() - NAMED);
            }
            if alike.iter().all(|one| one.message == first.message) {
                _ = write!(text, ": {}", indented(&first.message, 15));
            }
            _ = writeln!(text, "   [{}]", first.reason);
            // The effect of the cause would understate the matter.
            if first.severity() > self.cause.severity() {
                _ = writeln!(text, "               {}", first.effect);
            }
        }
        text
    }

    /// The cause and each consequence in full.
    pub(super) fn wide_text(&self, colour: Colour) -> String {
        let all = [self.cause].into_iter().chain(self.consequences.iter().copied());
        all.map(|condition| condition_text(condition, colour)).collect()
    }
}

/// One condition: what, then its cause, its effect and what to do, each in a line.
pub(super) fn condition_text(condition: &Condition, colour: Colour) -> String {
    marked(condition, condition.severity(), colour)
}

fn marked(condition: &Condition, severity: Severity, colour: Colour) -> String {
    let (mark, tone) = match severity {
        Severity::Error => ("!!", Tone::Bad),
        Severity::Warning => ("! ", Tone::Warning),
        Severity::Info | Severity::Unspecified => ("- ", Tone::Good),
    };
    let since = match condition.duration.as_ref() {
        Some(duration) => format!("   for {}", span(Some(duration))),
        None => String::new(),
    };
    let mut text = format!(
        "  {} {}: {}{since}   [{}]\n",
        colour.paint(tone, mark),
        Escaped(&condition.object),
        indented(&condition.message, 7),
        condition.reason
    );
    if let Some(cause) = &condition.cause {
        _ = writeln!(text, "       cause   {}   [{}]", Escaped(&cause.object), cause.reason);
    }
    for (label, words) in [("effect", &condition.effect), ("do", &condition.remedy)] {
        if !words.is_empty() {
            _ = writeln!(text, "       {label:<6}  {words}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use proto::v1::condition::Cause;

    use super::*;

    fn condition(severity: Severity, reason: &str, object: &str, cause: &str) -> Condition {
        let cause = cause.split_once(' ');
        Condition {
            severity: severity.into(),
            reason: reason.to_owned(),
            object: object.to_owned(),
            message: format!("about {object}"),
            effect: format!("of {reason}"),
            cause: cause
                .map(|(reason, object)| Cause { reason: reason.into(), object: object.into() }),
            ..Condition::default()
        }
    }

    fn text(conditions: &[Condition]) -> Vec<String> {
        let all: String = findings(conditions).iter().map(|one| one.text(Colour::Off)).collect();
        all.lines().map(|line| line.trim().to_owned()).collect()
    }

    #[test]
    fn many_consequences_of_a_kind_take_one_line() {
        let tunnel =
            |n| condition(Severity::Error, "TUNNEL_DOWN", &format!("h{n}"), "LINK_DOWN %up0");
        let link = condition(Severity::Error, "LINK_DOWN", "%up0", "");
        let all: Vec<_> = [link].into_iter().chain((1..=6).map(tunnel)).collect();

        let expected = [
            "!! %up0: about %up0   [LINK_DOWN]",
            "effect  of LINK_DOWN",
            "also    h1, h2, h3, h4 and 2 more   [TUNNEL_DOWN]",
        ];
        assert_eq!(text(&all), expected);
    }

    #[test]
    fn five_or_more_unreachable_peers_are_one_finding() {
        let peers = |count: usize| -> Vec<_> {
            let of = |reason, object: String, cause: &str| {
                condition(Severity::Error, reason, &object, cause)
            };
            let tunnel =
                |n| of("TUNNEL_DOWN", format!("h{n}"), &format!("NEIGHBOR_UNRESOLVED n{n}"));
            let hop = |n| of("NEIGHBOR_UNRESOLVED", format!("n{n}"), "");
            (0..count).map(tunnel).chain((0..count).map(hop)).collect()
        };

        assert_eq!([4, 5].map(|count| findings(&peers(count)).len()), [4, 1]);
        let expected = [
            "!! n0: about n0   [NEIGHBOR_UNRESOLVED]",
            "effect  of NEIGHBOR_UNRESOLVED",
            "also    h0, h1, h2, h3 and 995 more   [TUNNEL_DOWN]",
            "also    n1, n2, n3, n4 and 994 more   [NEIGHBOR_UNRESOLVED]",
        ];
        assert_eq!(text(&peers(999)), expected);
    }

    #[test]
    fn a_finding_ranks_as_its_worst_consequence_and_states_its_effect() {
        let all = [
            condition(Severity::Error, "VLANS_WAITING", "gw", "MEMBER_SILENT b"),
            condition(Severity::Warning, "PORT_WAITING", "p", ""),
            condition(Severity::Warning, "MEMBER_SILENT", "b", ""),
        ];

        let expected = [
            "!! b: about b   [MEMBER_SILENT]",
            "effect  of MEMBER_SILENT",
            "also    gw: about gw   [VLANS_WAITING]",
            "of VLANS_WAITING",
            "!  p: about p   [PORT_WAITING]",
            "effect  of PORT_WAITING",
        ];
        assert_eq!(text(&all), expected);
    }

    #[test]
    fn a_consequence_whose_cause_is_not_listed_is_shown_and_names_it() {
        let all = [condition(Severity::Error, "VLANS_WAITING", "gw", "MEMBER_SILENT b")];

        assert_eq!(
            text(&all)[..2],
            ["!! gw: about gw   [VLANS_WAITING]", "cause   b   [MEMBER_SILENT]"]
        );
    }
}
