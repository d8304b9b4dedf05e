//! The suite's benchmarks of a gateway's real traffic, P15 to P19: a list of named cases, and latency beside the peers.

use super::figure::{Figure, Unit};
use super::{Context, Figures, RowError, memif};
use crate::peers::{
    Case, Device, Frames, Inner, PeersError, Role, SearchResult, Underlay, Variant, Work,
};
use crate::stats::{Summary, as_float};

/// Traffic from 50 hypervisors: VLANs into VXLAN and back.
const OVERLAY: Case = Case {
    frames: Frames::Imix,
    variant: Variant { inner: Inner::Both, peers: 50, checksums: true, ..Variant::PLAIN },
    ..Case::new(Work::Gateway, 10_000)
};

/// The product's main job: the same through one gateway of a redundant pair.
const MAIN: Case = with(OVERLAY, Variant { redundant: true, ..OVERLAY.variant });
const MAIN_COPY: Case = with(MAIN, Variant { copy: true, ..MAIN.variant });

const ONE_PEER: Variant = Variant { inner: Inner::Ipv4, ..Variant::PLAIN };
const PEERS: Variant = Variant { peers: 50, ..ONE_PEER };
const VLAN: Case = with(Case::new(Work::Access, 1000), ONE_PEER);
const ENCAP: Case = with(Case::new(Work::Encap, 10_000), PEERS);
const CHECKSUMS: Case = with(Case::new(Work::Decap, 10_000), Variant { checksums: true, ..PEERS });

const fn with(case: Case, variant: Variant) -> Case {
    Case { variant, ..case }
}

const fn in_trains(case: Case) -> Case {
    with(case, Variant { trains: true, ..case.variant })
}

const fn on_ethdev(case: Case) -> Case {
    with(case, Variant { ethdev: true, ..case.variant })
}

/// The cases, each with its row and its name for `--cases`.
const CASES: [(&str, &str, Case); 23] = [
    ("P15", "main", MAIN),
    ("P15", "main-1000", with(MAIN, Variant { peers: 1000, ..MAIN.variant })),
    ("P15", "main-copy", MAIN_COPY),
    ("P16", "ipv6", with(OVERLAY, Variant { underlay: Underlay::Ipv6, ..OVERLAY.variant })),
    (
        "P16",
        "uplinks",
        with(OVERLAY, Variant { underlay: Underlay::TwoUplinks, ..OVERLAY.variant }),
    ),
    ("P16", "flood", with(Case::new(Work::Flood, 2000), PEERS)),
    ("P17", "vlan-1k", VLAN),
    ("P17", "vlan-100k", with(Case::new(Work::Access, 100_000), ONE_PEER)),
    ("P17", "vlan-1m", with(Case::new(Work::Access, 1_000_000), ONE_PEER)),
    ("P17", "encap", with(Case::new(Work::Encap, 2000), ONE_PEER)),
    ("P17", "decap", with(Case::new(Work::Decap, 2000), ONE_PEER)),
    ("P17", "encap-50", ENCAP),
    ("P17", "decap-50", CHECKSUMS),
    ("P17", "decap-50-1400", Case { frames: Frames::Large, ..CHECKSUMS }),
    ("P17", "vlan-trains", in_trains(VLAN)),
    ("P17", "encap-trains", in_trains(ENCAP)),
    ("P17", "decap-trains", in_trains(CHECKSUMS)),
    ("P19", "ethdev-main", on_ethdev(MAIN)),
    ("P19", "ethdev-main-copy", on_ethdev(MAIN_COPY)),
    ("P19", "ethdev-vlan-1k", on_ethdev(VLAN)),
    ("P19", "ethdev-encap-50", on_ethdev(ENCAP)),
    ("P19", "ethdev-decap-50", on_ethdev(CHECKSUMS)),
    ("P19", "ethdev-decap-trains", on_ethdev(in_trains(CHECKSUMS))),
];

/// The cases outside P19 in which testpmd runs too. It reads no frame, so it would only repeat these rates in the others.
const WITH_DRIVERS: [&str; 3] = ["main", "main-copy", "vlan-1k"];

/// The name of P18's only case.
const LATENCY: &str = "latency";

/// The names that `--cases` takes.
pub fn cases() -> impl Iterator<Item = &'static str> {
    CASES.iter().map(|(_, name, _)| *name).chain([LATENCY])
}

/// Returns the devices of the plan. By default P15 to P18 leave out the switches that can run only a few of their cases.
fn devices(context: &Context<'_>, row: &str) -> Result<Vec<Device>, PeersError> {
    let defaults = ["testpmd", "sluice", "vpp"].map(str::to_owned);
    let named = &context.plan.devices;
    Device::all(
        if named.is_empty() && row != "P19" { &defaults[..] } else { named },
        &context.plan.peers,
    )
}

/// Returns the name of a case, if it is one of these rows.
pub(super) fn name_of(case: Case) -> Option<&'static str> {
    CASES.iter().find(|(.., known)| *known == case).map(|(_, name, _)| *name)
}

fn no_case() -> RowError {
    RowError::Unavailable("--cases names none of its cases".to_owned())
}

/// P15 to P17, and P19: the rates of the row's cases. A smoke run takes only the first.
pub(super) fn rates(context: &Context<'_>, row: &str) -> Figures {
    let is_wanted =
        |(id, name, _): &&(&str, &str, Case)| *id == row && context.plan.includes_case(name);
    let wanted: Vec<_> = CASES.iter().filter(is_wanted).collect();
    if wanted.is_empty() {
        return Err(no_case());
    }
    let devices = devices(context, row)?;
    let mut runs = Vec::new();
    for (_, name, case) in context.subset(&wanted, wanted.len()) {
        let runs_it = |device: &&Device| {
            device.part != Role::Drivers || case.variant.ethdev || WITH_DRIVERS.contains(name)
        };
        runs.extend(devices.iter().filter(runs_it).map(|device| (device, *case)));
    }
    memif::compare_runs(context, &runs)
}

/// P18: each switch's zero-loss rate, and its latency at half and nine tenths of that rate.
pub(super) fn latency(context: &Context<'_>) -> Figures {
    if !context.plan.includes_case(LATENCY) {
        return Err(no_case());
    }
    let trial = memif::trial(context, as_float(context.size(1, 5, 9) as u64) / 10.0)?;
    let mut devices = devices(context, "P18")?;
    devices.retain(|device| device.part != Role::Drivers && device.supports(OVERLAY));
    let mut results: Vec<Vec<SearchResult>> = vec![Vec::new(); devices.len()];
    let rounds = memif::rounds(context);
    for round in 1..=rounds {
        for (device, found) in devices.iter().zip(&mut results) {
            (context.progress)(&format!("round {round} of {rounds}: {}, {OVERLAY}", device.name));
            match trial.search(device, OVERLAY, &["--loads=50,90", "--windows=9"]) {
                Ok(result) => found.push(result),
                Err(error @ PeersError::Measure { .. }) => {
                    (context.progress)(&format!("left out: {error}"));
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
    let all = devices.iter().zip(&results);
    if all.clone().any(|(device, found)| device.part == Role::Gateway && found.is_empty()) {
        return Err(RowError::Program(
            "no round found a rate without loss for Sluice; repeat on an idle machine".to_owned(),
        ));
    }
    Ok(all.flat_map(|(device, found)| latency_figures(device, found)).collect())
}

/// Summarises the rounds of one device.
fn latency_figures(device: &Device, rounds: &[SearchResult]) -> Vec<Figure> {
    let figure = |at: String, unit, samples: Vec<f64>| Figure {
        is_foreign: device.part != Role::Gateway,
        ..Figure::new(&device.name, at, unit, Summary::of(samples))
    };
    let rates = rounds.iter().map(|round| round.zero_loss / 1e6).collect();
    let mut figures = vec![figure("without loss".to_owned(), Unit::MillionFramesPerSecond, rates)];
    for (index, load) in [50, 90].into_iter().enumerate() {
        for percentile in [50.0, 99.0] {
            let samples = rounds.iter().filter_map(|round| {
                let curve = round.loads.get(index)?.latency_us.as_ref()?;
                curve.iter().find(|(at, _)| *at >= percentile).map(|(_, latency)| *latency)
            });
            let at = format!("{load} % load, p{percentile}");
            figures.push(figure(at, Unit::Microseconds, samples.collect()));
        }
    }
    figures.retain(|figure| !figure.summary.samples.is_empty());
    figures
}
