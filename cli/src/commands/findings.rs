//! Groups conditions into findings: one per cause, with its consequences listed under it.

pub(super) mod merged;

use std::collections::HashMap;
use std::fmt::Write as _;

use bridge_model::catalog::condition::Reason;
use bridge_model::text::{Escaped, abridge};
use proto::v1::Condition;
use proto::v1::condition::Severity;

use crate::output::{Colour, Tone, indented, span};

/// Maximum number of objects listed in a line of consequences.
const LISTED_MAX: usize = 4;

/// Conditions that one fault raises for each peer or each bridge.
const REPEATED_REASONS: [Reason; 5] = [
    Reason::TunnelDown,
    Reason::TunnelNoRoute,
    Reason::NeighborUnresolved,
    Reason::MemberSilent,
    Reason::BridgeSplit,
];

/// Conditions that one overload raises for each peer or port. Their remedy tells the drop reasons apart.
const DROP_REASONS: [Reason; 2] = [Reason::DropsCapacity, Reason::DropsAttack];

/// Returns what the repetitions of a condition have in common, if one fault can repeat it.
fn repeat_key(condition: &Condition) -> Option<(&str, &str)> {
    let is_among = |reasons: &[Reason]| reasons.iter().any(|one| condition.reason == one.word());
    if is_among(&DROP_REASONS) {
        return Some((&condition.reason, &condition.remedy));
    }
    is_among(&REPEATED_REASONS).then_some((&condition.reason, ""))
}

/// Returns the indices of the conditions that are repeated many times without a known cause, by [`repeat_key`].
fn repeat_groups(conditions: &[Condition]) -> HashMap<(&str, &str), Vec<usize>> {
    let mut groups: HashMap<_, Vec<_>> = HashMap::new();
    for (at, condition) in conditions.iter().enumerate().filter(|(_, one)| one.cause.is_none()) {
        if let Some(key) = repeat_key(condition) {
            groups.entry(key).or_default().push(at);
        }
    }
    groups.retain(|_, alike| alike.len() > LISTED_MAX);
    groups
}

/// Whether two successive conditions are warnings about the same problem of the site.
fn continues_warning(previous: &Condition, next: &Condition) -> bool {
    [previous, next].iter().all(|one| one.reason == Reason::ConfigWarning.word())
        && (is_count(next) || previous.message == next.message || previous.remedy == next.remedy)
}

/// Whether the condition counts the warnings that the daemon has left out. Its object is then a collection.
fn is_count(condition: &Condition) -> bool {
    condition.reason == Reason::ConfigWarning.word() && !condition.object.contains('/')
}

/// A root-cause condition and its consequences.
#[derive(Debug)]
pub(super) struct Finding<'a> {
    cause: &'a Condition,
    consequences: Vec<&'a Condition>,
    /// Highest severity among the cause and its consequences.
    severity: Severity,
}

/// Groups `conditions` into findings, keeping their worst-first order. Many unreachable peers form one finding, and so
/// do many split bridges, many ports that drop for one reason, and the site's warnings about one problem.
pub(super) fn findings(conditions: &[Condition]) -> Vec<Finding<'_>> {
    let listed = conditions.iter().enumerate().rev();
    let listed: HashMap<_, _> = listed.map(|(at, one)| ((&one.reason, &one.object), at)).collect();
    let mut findings: Vec<Finding<'_>> = Vec::new();
    let repeat_groups = repeat_groups(conditions);
    let mut positions = HashMap::new();
    let mut previous: Option<(&Condition, usize)> = None;
    for (at, condition) in conditions.iter().enumerate() {
        // The cause may be missing from a truncated status.
        let cause = condition.cause.as_ref();
        let head = cause.and_then(|cause| listed.get(&(&cause.reason, &cause.object)).copied());
        let head = head.unwrap_or(at);
        let group = repeat_key(&conditions[head]).and_then(|key| repeat_groups.get(&key));
        let head = group.map_or(head, |alike| alike[0]);
        let alike = previous.filter(|(previous, _)| continues_warning(previous, condition));
        let head = alike.map_or(head, |(_, head)| head);
        previous = Some((condition, head));
        let position = *positions.entry(head).or_insert_with(|| {
            let (cause, severity) = (&conditions[head], condition.severity());
            findings.push(Finding { cause, consequences: Vec::new(), severity });
            findings.len() - 1
        });
        if head != at {
            findings[position].consequences.push(condition);
        }
    }
    findings
}

impl Finding<'_> {
    /// Formats the cause in full, followed by one line for each kind of consequence.
    pub(super) fn text(&self, colour: Colour) -> String {
        let mut text = marked(self.cause, self.severity, colour);
        for alike in self.consequences.chunk_by(|a, b| a.reason == b.reason && !is_count(b)) {
            let [first, ..] = alike else { continue };
            let named = abridge(alike.iter().map(|one| Escaped(&one.object)), LISTED_MAX);
            _ = write!(text, "       also    {named}");
            if alike.iter().all(|one| one.message == first.message) {
                _ = write!(text, ": {}", indented(&first.message, 15));
            }
            _ = writeln!(text, "   [{}]", first.reason);
            // The consequence is more severe than its cause, so show its effect too.
            if first.severity() > self.cause.severity() {
                _ = writeln!(text, "               {}", first.effect);
            }
        }
        text
    }

    /// Formats the cause and every consequence in full.
    pub(super) fn wide_text(&self, colour: Colour) -> String {
        let all = [self.cause].into_iter().chain(self.consequences.iter().copied());
        all.map(|condition| condition_text(condition, colour)).collect()
    }
}

/// Formats one condition: its message, cause, effect and remedy, each on a line.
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
    let host = condition.host.as_ref().map(|host| format!(" on {}", Escaped(host)));
    let host = host.unwrap_or_default();
    let mut text = format!(
        "  {} {}{host}: {}{since}   [{}]\n",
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

    pub(super) fn condition(
        severity: Severity,
        reason: &str,
        object: &str,
        cause: &str,
    ) -> Condition {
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
    fn consequences_with_same_reason_share_one_line() {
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
    fn many_split_bridges_are_one_finding() {
        let split = |n| condition(Severity::Warning, "BRIDGE_SPLIT", &format!("b{n}"), "");
        let all: Vec<_> = (0..100).map(split).collect();

        let expected = [
            "!  b0: about b0   [BRIDGE_SPLIT]",
            "effect  of BRIDGE_SPLIT",
            "also    b1, b2, b3, b4 and 95 more   [BRIDGE_SPLIT]",
        ];
        assert_eq!(text(&all), expected);
    }

    #[test]
    fn many_ports_that_drop_for_one_reason_are_one_finding() {
        let drops = |object: &str, remedy: &str| Condition {
            remedy: remedy.to_owned(),
            ..condition(Severity::Warning, "DROPS_CAPACITY", object, "")
        };
        let peers = (0..200).map(|n| drops(&format!("@p{n}"), "see tx_full"));
        let all: Vec<_> = peers.chain([drops("trunks/t", "see flood_shed")]).collect();

        let causes: Vec<_> = findings(&all).iter().map(|one| &*one.cause.object).collect();
        assert_eq!(causes, ["@p0", "trunks/t"]);
    }

    #[test]
    fn warnings_about_one_problem_are_one_finding() {
        let warning = |object: &str, remedy: &str| Condition {
            remedy: remedy.to_owned(),
            ..condition(Severity::Info, "CONFIG_WARNING", object, "")
        };
        let unused = (1..=5).map(|n| warning(&format!("bridges/b{n}"), "add a port"));
        let all: Vec<_> = unused
            .chain([warning("bridges", "list them"), warning("trunks/t", "bind it")])
            .collect();

        assert_eq!(findings(&all).len(), 2);
        let expected = [
            "also    bridges/b2, bridges/b3, bridges/b4, bridges/b5   [CONFIG_WARNING]",
            "also    bridges: about bridges   [CONFIG_WARNING]",
        ];
        assert_eq!(text(&all)[3..5], expected);
    }

    #[test]
    fn finding_takes_severity_and_effect_of_worst_consequence() {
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
    fn consequence_with_unlisted_cause_is_shown_with_cause_name() {
        let all = [condition(Severity::Error, "VLANS_WAITING", "gw", "MEMBER_SILENT b")];

        assert_eq!(
            text(&all)[..2],
            ["!! gw: about gw   [VLANS_WAITING]", "cause   b   [MEMBER_SILENT]"]
        );
    }
}
