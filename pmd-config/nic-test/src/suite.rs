//! The order of the checks, their remedies, and the report.

use std::sync::atomic::Ordering;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use pmd_config::check::{Finding, Severity};
use pmd_config::plan::{PlannedDevice, PlannedInterface};
use pmd_config::probe::Host;
use rte_rs::Eal;

use crate::checks::{self, Outcome};
use crate::frames::{self, CUSTOMER_TAG, MIN_PAYLOAD, SERVICE_TAG, data, datagram};
use crate::port::{Bench, Port};
use crate::{JUMBO_MTU, STANDARD_MTU, link_remedy, load};

const REPORT_IT: &str =
    "update the NIC's firmware; if that does not help, report this output as a bug";

type Run = dyn Fn(&mut Port<'_>, &mut Port<'_>) -> Outcome;

struct Check {
    subject: &'static str,
    remedy: String,
    run: Box<Run>,
}

/// A check for which the ports are opened again, with other settings.
struct Feature {
    change: fn(&mut PlannedInterface),
    check: Check,
    /// Checks that follow if `check` passes. A port is usable without them, so they only warn.
    extras: Vec<Check>,
}

impl Check {
    fn new(
        subject: &'static str,
        run: impl Fn(&mut Port<'_>, &mut Port<'_>) -> Outcome + 'static,
        remedy: &str,
    ) -> Self {
        Self { subject, remedy: remedy.to_owned(), run: Box::new(run) }
    }

    fn frames(subject: &'static str, frames: Vec<Vec<u8>>, remedy: &'static str) -> Self {
        Self::new(subject, move |from, to| checks::all_arrive(from, to, &frames), remedy)
    }

    fn rss(
        subject: &'static str,
        kind: &'static str,
        frame: fn(u16) -> Vec<u8>,
        remedy: &str,
    ) -> Self {
        Self::new(subject, move |from, to| checks::rss(from, to, kind, frame), remedy)
    }

    fn both_ways(&self, [a, b]: &mut [Port<'_>; 2]) -> Outcome {
        let [there, back] =
            [(a.name, b.name), (b.name, a.name)].map(|(from, to)| format!("{from} to {to}"));
        let first = (self.run)(a, b).map_err(|why| format!("{there}: {why}"))?;
        let second = (self.run)(b, a).map_err(|why| format!("{back}: {why}"))?;
        Ok(if first == second { first } else { format!("{there}: {first}; {back}: {second}") })
    }

    fn finding(&self, outcome: Outcome, severity: Severity) -> Finding {
        match outcome {
            Ok(text) => fact(self.subject, text),
            Err(text) => {
                Finding { severity, fix: Some(self.remedy.clone()), ..fact(self.subject, text) }
            }
        }
    }
}

fn fact(subject: &str, text: String) -> Finding {
    Finding { severity: Severity::Ok, subject: subject.to_owned(), text, fix: None }
}

fn basics(duration: Duration) -> Vec<Check> {
    const FILTERED: &str =
        "use a physical function, or a virtual one with `trust on spoofchk off` and no VLAN";
    let (broadcast, multicast) = ([0xff; 6], [0x01, 0x00, 0x5e, 0x7f, 0, 1]);
    let addresses = vec![
        data(&[], MIN_PAYLOAD),
        frames::addressed_to(broadcast),
        frames::addressed_to(multicast),
    ];
    let stacks = [CUSTOMER_TAG, SERVICE_TAG].map(|outer| data(&[outer, CUSTOMER_TAG], MIN_PAYLOAD));
    let full = [0, 1, 2].map(|tags| data(&[CUSTOMER_TAG; 2][..tags], STANDARD_MTU));
    // A bare header with and without a tag, and an ARP packet. Each differs from the others before its padding.
    let short = vec![
        data(&[], 28),
        data(&[CUSTOMER_TAG], 0),
        frames::addressed_to(broadcast)[..frames::HEADER_LEN].into(),
    ];
    let rate = |subject, len| {
        Check::new(subject, move |from, to| load::rate(from, to, len, duration), REPORT_IT)
    };
    vec![
        Check::frames("any address", addresses, FILTERED),
        Check::frames("VLAN tag", vec![data(&[CUSTOMER_TAG], MIN_PAYLOAD)], FILTERED),
        Check::frames("QinQ", stacks.into(), "use no QinQ on this port"),
        Check::frames(
            "full size",
            full.into(),
            "raise the MTU of the physical function or the hypervisor by 8 bytes",
        ),
        Check::frames("short frames", short, REPORT_IT),
        Check::frames(
            "LACP",
            vec![frames::lacp()],
            "turn off partitioning in the NIC's firmware, or use no LACP on this port",
        ),
        Check::frames(
            "LLDP",
            vec![frames::lldp()],
            "turn off the LLDP agent in the NIC's firmware",
        ),
        Check::frames(
            "BPDU",
            vec![frames::bpdu()],
            "use neither mode stp-transparent nor BPDU guard on this port",
        ),
        Check::new("backlog", load::backlog, REPORT_IT),
        rate("rate, 64 bytes", MIN_PAYLOAD),
        rate("rate, 1518 bytes", STANDARD_MTU),
        Check::new(
            "receive errors",
            checks::receive_errors,
            "check the cable, the optics and `fec`",
        ),
    ]
}

fn link_down_and_up(ports: &[Port<'_>; 2]) -> Check {
    let remedy =
        |port: &Port<'_>| link_remedy::of(&port.device.info().name, port.device.nic().as_ref());
    let mut remedies: Vec<String> = ports.iter().map(remedy).collect();
    remedies.dedup();
    Check::new("link down and up", checks::link_down_and_up, &remedies.join("; "))
}

fn features() -> [Feature; 3] {
    let jumbo = vec![data(&[CUSTOMER_TAG], JUMBO_MTU)];
    [
        Feature {
            change: |port| port.mtu = JUMBO_MTU,
            check: Check::frames("jumbo frames", jumbo, "keep `mtu` below 9000"),
            extras: Vec::new(),
        },
        Feature {
            change: |port| port.nic.rx_checksum = Some(true),
            check: Check::new("checksums", checks::checksums, "set `rx_checksum = false`"),
            extras: Vec::new(),
        },
        Feature {
            change: use_two_queues,
            check: Check::rss(
                "RSS",
                "VXLAN",
                frames::vxlan,
                "use another port for an underlay that needs several workers",
            ),
            extras: rss_behind_headers(),
        },
    ]
}

fn rss_behind_headers() -> Vec<Check> {
    let remedy = |traffic: &str, or: &str| {
        format!("the port is usable, but one worker gets {traffic}; if that is too slow, {or}")
    };
    vec![
        Check::rss(
            "RSS, one tag",
            "tagged",
            |flow| datagram(&[CUSTOMER_TAG], flow),
            &remedy("all tagged frames", "use another NIC"),
        ),
        Check::rss(
            "RSS, two tags",
            "double-tagged",
            |flow| datagram(&[CUSTOMER_TAG; 2], flow),
            &remedy("all QinQ frames", "use another NIC"),
        ),
        Check::rss(
            "RSS, 802.1ad",
            "service-tagged",
            |flow| datagram(&[SERVICE_TAG, CUSTOMER_TAG], flow),
            &remedy("the QinQ frames of a trunk with `tpid` 0x88a8", "use another NIC"),
        ),
        Check::rss(
            "RSS, GRE",
            "GRE",
            frames::gre,
            &remedy("all of a GRE tunnel", "use VXLAN, or a NIC with `inner_rss`"),
        ),
    ]
}

const fn is_nic(port: &PlannedInterface) -> bool {
    matches!(port.device, PlannedDevice::Pci(_))
}

/// Splits the planned buffers between two queues.
fn use_two_queues(port: &mut PlannedInterface) {
    if is_nic(port) {
        port.queues = 2;
        port.rx_descriptors = (port.rx_descriptors / 2).max(64);
    }
}

/// Describes a port for a bug report, without its MAC or serial number.
fn identify(port: &Port<'_>, planned: &PlannedInterface, host: &Host) -> Finding {
    let nic = if let PlannedDevice::Pci(nic) = &planned.device {
        host.pci_device(nic.address)
    } else {
        None
    };
    let model = nic.map_or_else(
        || "kernel interface".to_owned(),
        |nic| {
            format!(
                "model {} at {} on {}",
                nic.id,
                nic.address,
                nic.driver.as_deref().unwrap_or("no driver")
            )
        },
    );
    let firmware = port.device.firmware().unwrap_or_else(|| "unknown".to_owned());
    let found = fact(
        port.name,
        format!("{model}, driver {}, firmware {firmware}", port.device.info().driver),
    );
    match port.device.nic().filter(|nic| !nic.refused.is_empty()) {
        Some(nic) => {
            let fix =
                Some(format!("remove `{}`, which the driver refuses", nic.refused.join("` and `")));
            Finding { severity: Severity::Warn, fix, ..found }
        }
        None => found,
    }
}

fn progress_bar(checks: usize) -> ProgressBar {
    let style = ProgressStyle::with_template("{bar:30} {pos}/{len} {elapsed} {msg}");
    let style = style.unwrap_or_else(|_| ProgressStyle::default_bar());
    let bar =
        ProgressBar::new(checks as u64).with_style(style).with_finish(ProgressFinish::AndClear);
    bar.enable_steady_tick(Duration::from_millis(500));
    bar
}

pub(crate) fn run(bench: &Bench<'_>, host: &Host, duration: Duration) -> Vec<Finding> {
    let (basics, features, planned) =
        (basics(duration), features(), &bench.runtime.plan.interfaces);
    let bar = progress_bar(2 + basics.len() + features.len());
    let begin = |check: &Check| {
        bar.set_message(check.subject);
        bar.inc(1);
        !bench.stop.load(Ordering::Relaxed)
    };
    let kernel = host.root.text("/proc/sys/kernel/osrelease").unwrap_or_default();
    let versions =
        format!("Sluice {}, {}, Linux {kernel}", env!("CARGO_PKG_VERSION"), Eal::version());
    let mut report = vec![fact("software", versions)];

    let cable = Check::new(
        "cable",
        checks::cable,
        "cable the two ports to each other, without a switch, and give both the same `speed` and `fec`",
    );
    begin(&cable);
    let mut ports = match bench.open(|_| ()) {
        Ok(ports) => ports,
        Err(why) => {
            report.push(Finding { severity: Severity::Fail, ..fact("open", why) });
            return report;
        }
    };
    report.extend(ports.iter().zip(planned).map(|(port, planned)| identify(port, planned, host)));
    let connected = cable.both_ways(&mut ports);
    report.push(cable.finding(connected.clone(), Severity::Fail));
    if connected.is_err() {
        return report;
    }
    // The link check is last, because the link may not return.
    let link = link_down_and_up(&ports);
    for check in basics.iter().chain([&link]).take_while(|check| begin(check)) {
        report.push(check.finding(check.both_ways(&mut ports), Severity::Fail));
    }
    drop(ports);

    // A kernel interface is not expected to have a NIC's features.
    let severity = if planned.iter().all(is_nic) { Severity::Fail } else { Severity::Warn };
    for Feature { change, check, extras } in features.iter().take_while(|one| begin(&one.check)) {
        let mut further = Vec::new();
        let outcome = bench.open(*change).and_then(|mut ports| {
            cable.both_ways(&mut ports)?;
            let found = check.both_ways(&mut ports)?;
            for extra in extras {
                further.push(extra.finding(extra.both_ways(&mut ports), Severity::Warn));
            }
            Ok(found)
        });
        report.push(check.finding(outcome, severity));
        report.append(&mut further);
    }
    report
}
