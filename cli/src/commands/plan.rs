//! A change as the user sees it: its differences and its effect on traffic, and the question before a risky one.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use bridge_model::text::abridge;
use proto::v1::difference::Kind;
use proto::v1::{
    ApplyResponse, ChangeResponse, Difference, RestoreResponse, TrafficEffect, TrafficImpact,
    traffic_effect,
};

use super::apply::differences_text;
use super::confirm::{MANY, confirm};
use crate::failure::Failure;
use crate::output::{Colour, Format, Tone, print_note};

/// A change of more objects is summarised.
const LINES_MAX: usize = 40;
/// Maximum number of names in a line of a summary.
const NAMES_MAX: usize = 5;

/// The parts that the answers to all kinds of change have in common.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan<'a> {
    pub(super) differences: &'a [Difference],
    pub(super) notes: &'a [String],
    pub(super) traffic: Option<&'a TrafficImpact>,
}

impl<'a> From<&'a ChangeResponse> for Plan<'a> {
    fn from(it: &'a ChangeResponse) -> Self {
        Self { differences: &it.differences, notes: &it.notes, traffic: it.traffic.as_ref() }
    }
}

impl<'a> From<&'a ApplyResponse> for Plan<'a> {
    fn from(it: &'a ApplyResponse) -> Self {
        Self { differences: &it.differences, notes: &it.notes, traffic: it.traffic.as_ref() }
    }
}

impl<'a> From<&'a RestoreResponse> for Plan<'a> {
    fn from(it: &'a RestoreResponse) -> Self {
        Self { differences: &it.changes, notes: &it.notes, traffic: it.traffic.as_ref() }
    }
}

/// How a large change is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Length {
    Summary,
    Whole,
}

impl Length {
    /// A dry run is for review, so it lists every object.
    pub(super) fn of(format: Format, dry_run: bool) -> Self {
        if dry_run || format == Format::Wide { Self::Whole } else { Self::Summary }
    }
}

impl Plan<'_> {
    fn effects(&self) -> impl Iterator<Item = &TrafficEffect> {
        self.traffic.iter().flat_map(|traffic| &traffic.effects)
    }

    /// The differences, the notes and, where they do not scroll away, the effects on traffic.
    pub(super) fn text(&self, length: Length, colour: Colour) -> String {
        let is_large = self.differences.len() > LINES_MAX;
        let is_listed = !is_large || length == Length::Whole;
        let mut text =
            differences_text(if is_listed { self.differences } else { &[] }, &[], colour);
        if is_large {
            text.push_str(&summary(self.differences));
        }
        text.push_str(&differences_text(&[], self.notes, colour));
        for effect in self.effects() {
            let tone = if is_outage(effect) { Tone::Bad } else { Tone::Warning };
            _ = writeln!(text, "  traffic: {}", colour.paint(tone, &effect.text));
        }
        text
    }

    /// What makes the change worth a question, each as the rest of a sentence that begins with "This".
    pub(super) fn risks(&self) -> Vec<String> {
        let outages = self.effects().filter(|it| is_outage(it)).map(|it| it.text.clone());
        let removed = self.differences.iter().filter(|it| it.kind() == Kind::Removed).count();
        outages.chain((removed >= MANY).then(|| format!("removes {removed} objects"))).collect()
    }

    /// Shows the plan and asks, if it has risks. Fails unless the answer is yes.
    pub(super) fn review(&self, risks: &[String]) -> Result<(), Failure> {
        if !risks.is_empty() {
            let notes = super::notes::of_change(self.notes, self.differences);
            let shown = Plan { notes: &notes, ..*self };
            print_note(shown.text(Length::Summary, Colour::Off).trim_end());
        }
        accept(risks)
    }
}

/// The precautions for a change, which need a dry run before it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Precautions {
    pub(super) may_ask: bool,
    /// What a daemon before release 0.4.0 lacks for the request, and would silently ignore.
    pub(super) lack: Option<&'static str>,
}

impl Precautions {
    pub(super) const fn need_plan(self) -> bool {
        self.may_ask || self.lack.is_some()
    }

    /// Takes the precautions. Returns whether the user was asked, so that only this plan may be carried out.
    pub(super) fn take(self, plan: Plan<'_>) -> Result<bool, Failure> {
        if let Some(lack) = self.lack.filter(|_| plan.traffic.is_none()) {
            return Err(super::request::upgrade_required("this member", lack));
        }
        let risks = if self.may_ask { plan.risks() } else { Vec::new() };
        plan.review(&risks).map(|()| !risks.is_empty())
    }
}

/// Asks whether to take these risks, if there are any.
pub(super) fn accept(risks: &[String]) -> Result<(), Failure> {
    if risks.is_empty() {
        Ok(())
    } else {
        confirm(&format!("This {}. Continue?", risks.join(", and ")))
    }
}

/// An effect of a newer release counts as an outage.
fn is_outage(effect: &TrafficEffect) -> bool {
    !matches!(effect.kind(), traffic_effect::Kind::Moves | traffic_effect::Kind::LosesBackup)
}

/// One line for each kind of object that is added, changed or removed.
fn summary(differences: &[Difference]) -> String {
    let mut groups: BTreeMap<(Kind, &str), Vec<&str>> = BTreeMap::new();
    for difference in differences {
        let (collection, name) = difference.object.split_once('/').unwrap_or_default();
        groups.entry((difference.kind(), collection)).or_default().push(name);
    }
    let mut text = String::new();
    for ((kind, collection), mut names) in groups {
        let verb = match kind {
            Kind::Added => "adds",
            Kind::Removed => "removes",
            Kind::Changed | Kind::Unspecified => "changes",
        };
        // This puts VLAN 20 before VLAN 100.
        names.sort_by_key(|name| (name.len(), *name));
        _ = writeln!(text, "  {verb} {} {collection}: {}", names.len(), abridge(&names, NAMES_MAX));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn removal(count: usize) -> ChangeResponse {
        let (kind, object) = (Kind::Removed.into(), |at| format!("bridges/b{at}"));
        let removed = |at| Difference { kind, object: object(at), ..Difference::default() };
        ChangeResponse { differences: (0..count).map(removed).collect(), ..Default::default() }
    }

    #[test]
    fn large_change_is_summarised() {
        let text = |count, length| Plan::from(&removal(count)).text(length, Colour::Off);

        assert_eq!(text(40, Length::Summary).lines().count(), 40);
        assert_eq!(
            text(41, Length::Summary),
            "  removes 41 bridges: b0, b1, b2, b3, b4 and 36 more\n"
        );
        assert_eq!(text(41, Length::Whole).lines().count(), 42);
    }

    #[test]
    fn outage_and_large_removal_are_risks_and_a_move_is_none() {
        let risks = |count, kind: traffic_effect::Kind| {
            let effect =
                TrafficEffect { kind: kind.into(), text: "x".into(), ..Default::default() };
            let traffic = Some(TrafficImpact { effects: vec![effect] });
            Plan::from(&ChangeResponse { traffic, ..removal(count) }).risks()
        };

        assert!(risks(9, traffic_effect::Kind::Moves).is_empty());
        assert_eq!(risks(10, traffic_effect::Kind::Stops), ["x", "removes 10 objects"]);
    }
}
