//! The dimensions of a plan: its named choices, such as the timers or the kind of spanning tree.
//!
//! Each is drawn on its own. Any can be pinned, which serves to enumerate them and to keep a [rare seed](crate::rare).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Debug};

use crate::faults::{Class, Plan};
use crate::support::Random;

#[derive(Clone, Debug)]
struct Choice {
    name: &'static str,
    value: String,
    offered: BTreeSet<String>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Dimensions {
    pins: BTreeMap<String, String>,
    choices: Vec<Choice>,
}

fn word(value: &impl Debug) -> String {
    format!("{value:?}").replace(' ', "")
}

impl Dimensions {
    /// Reads pins such as `timers=Slow root=1`.
    pub(crate) fn pinned(text: &str) -> Self {
        let pins = text.split_whitespace().map(|pin| pin.split_once('=').expect(pin));
        let pins = pins.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Self { pins, choices: Vec::new() }
    }

    /// Draws one of `values`, in which repetition adds weight. A pin changes no later draw of `random`.
    pub(crate) fn draw<T: Clone + Debug>(
        &mut self,
        name: &'static str,
        values: &[T],
        random: &mut Random,
    ) -> T {
        self.in_turn(name, values, random.below(values.len() as u64))
    }

    /// Cycles through `values` with the seed, so that a few seeds cover them. A class may have one such dimension.
    pub(crate) fn in_turn<T: Clone + Debug>(
        &mut self,
        name: &'static str,
        values: &[T],
        seed: u64,
    ) -> T {
        let words: Vec<String> = values.iter().map(word).collect();
        let index = match self.pins.remove(name) {
            Some(pin) => words.iter().position(|it| *it == pin).expect(&pin),
            None => usize::try_from(seed).unwrap() % values.len(),
        };
        let value = words[index].clone();
        self.choices.push(Choice { name, value, offered: words.into_iter().collect() });
        values[index].clone()
    }

    /// Records a value that several draws have decided, unless the dimension was drawn itself.
    pub(crate) fn record(&mut self, name: &'static str, value: impl Clone + Debug) {
        if self.choices.iter().all(|choice| choice.name != name) {
            self.in_turn(name, &[value], 0);
        }
    }

    pub(crate) fn assert_pins_are_used(&self) {
        assert!(self.pins.is_empty(), "the plan has no such dimensions: {:?}", self.pins);
    }
}

impl fmt::Display for Dimensions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let choices = self.choices.iter().map(|it| format!("{}={}", it.name, it.value));
        f.write_str(&choices.collect::<Vec<_>>().join(" "))
    }
}

fn choices(class: Class, seed: u64, pins: &str) -> Vec<Choice> {
    Plan::new(class, seed, pins).0.dimensions.choices
}

/// Returns the pins of every combination of the dimensions that the class [enumerates](Class::enumerated).
pub(crate) fn enumerate(class: Class) -> Vec<String> {
    let (mut open, mut complete) = (vec![String::new()], Vec::new());
    while let Some(pins) = open.pop() {
        let mut enumerated =
            choices(class, 0, &pins).into_iter().filter(|it| class.enumerated().contains(&it.name));
        match enumerated.nth(pins.split_whitespace().count()) {
            Some(Choice { name, offered, .. }) => {
                open.extend(offered.iter().map(|value| format!("{pins} {name}={value}")));
            }
            None if pins.is_empty() => {}
            None => complete.push(pins),
        }
    }
    complete
}

/// The pairs of values that no plan has, each by the beginnings of both, and why.
const IMPOSSIBLE: &[(&[&str], &[&str], &str)] = &[
    (
        &["version=Classic"],
        &["trees=Multiple", "auto_edge=true", "alternate_agrees=false"],
        "802.1D has none of these",
    ),
    (
        &["version=Classic", "auto_edge=true"],
        &["failure=[(CableFrom", "failure=[(CableTo"],
        "a plain cable that loses one direction may loop too",
    ),
    (&["trees=Multiple"], &["alternate_agrees=false"], "only Open vSwitch omits agreements"),
    (
        &["arbitration=None"],
        &["failure=[(Crash", "failure=[(Pause"],
        "without a witness, nobody takes over from a gateway that falls silent",
    ),
    (&["layout=Trio"], &["arbitration=None", "arbitration=Silence"], "three gateways are voters"),
];

fn is_impossible(pair: &[String; 2]) -> bool {
    let is_among = |list: &[&str]| pair.iter().any(|it| list.iter().any(|one| it.starts_with(one)));
    IMPOSSIBLE.iter().any(|(some, others, _)| is_among(some) && is_among(others))
}

/// Returns the possible pairs of values that none of many seeds has.
fn missing_pairs(choices_of: impl Fn(u64) -> Vec<Choice>) -> Vec<[String; 2]> {
    const BATCH: u64 = 200;
    let (mut values, mut seen, mut missing) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    for batch in 0..50 {
        for choices in (batch * BATCH..(batch + 1) * BATCH).map(&choices_of) {
            for (at, one) in choices.iter().enumerate() {
                values.extend(one.offered.iter().map(|value| (one.name, value.clone())));
                for other in &choices[..at] {
                    let mut pair = [one, other].map(|it| (it.name, it.value.clone()));
                    pair.sort();
                    seen.insert(pair);
                }
            }
        }
        missing = (values.iter().flat_map(|one| values.iter().map(move |other| [one, other])))
            .filter(|[one, other]| one.0 < other.0)
            .filter(|pair| !seen.contains(&pair.map(Clone::clone)))
            .map(|pair| pair.map(|(name, value)| format!("{name}={value}")))
            .filter(|pair| !is_impossible(pair))
            .collect();
        if missing.is_empty() {
            break;
        }
    }
    missing
}

/// Fails if the seeds of a class cannot reach some pair of values.
pub(crate) fn assert_all_pairs_occur(class: Class) {
    let missing = missing_pairs(|seed| choices(class, seed, ""));
    assert!(missing.is_empty(), "no seed of {class:?} has these pairs: {missing:?}");
}

#[test]
fn dimensions_that_both_follow_from_the_seed_miss_pairs() {
    let missing = missing_pairs(|seed| {
        let mut dimensions = Dimensions::default();
        dimensions.in_turn("a", &[0, 1], seed);
        dimensions.in_turn("b", &[0, 1, 1, 1], seed);
        dimensions.choices
    });
    assert_eq!(missing, [["a=1", "b=0"]]);
}

#[test]
fn enumeration_has_each_order_of_three_faults_once() {
    let cases = enumerate(Class::Degraded);
    let orders = cases.iter().map(|pins| {
        let faults = Plan::new(Class::Degraded, 7, pins).0.faults;
        word(&faults.iter().map(|one| (one.kind, one.host)).collect::<Vec<_>>())
    });
    assert_eq!([cases.len(), orders.collect::<BTreeSet<_>>().len()], [2 * 14 * 14 * 14; 2]);
}
