//! `sluice trace`: its options, following tunnels, and the verdict over all hosts.

use proto::failure::Failure;
use proto::limits::HOST_HEADER;
use proto::v1::frame_trace::Verdict;
use proto::v1::gateway_trace_server::GatewayTrace;
use proto::v1::trace_copy::Kind;
use proto::v1::*;
use tonic::{Request, Response};

use crate::golden_files::check;
use crate::server::{Answer, Api, Daemon, Mode};

fn step(stage: &str, text: &str) -> TraceStep {
    TraceStep { stage: stage.to_owned(), text: text.to_owned(), drop_reason: String::new() }
}

fn tunnel(kind: Kind, peer: &str, frame: &[u8]) -> TraceCopy {
    TraceCopy {
        kind: kind.into(),
        port: format!("@{peer}"),
        peer: peer.to_owned(),
        interface: "up0".to_owned(),
        rewrite: "push VXLAN VNI 5001".to_owned(),
        path: format!("@{peer} by interface up0"),
        frames: vec![frame.to_vec().into()],
        drop_reason: String::new(),
    }
}

fn dropped(host: &str) -> FrameTrace {
    let reason = "vlan_unknown".to_owned();
    let drop = TraceDrop {
        reason: reason.clone(),
        severity: "config".to_owned(),
        port: "trunks/t0".to_owned(),
        why: "VLAN 300 has no VLAN link.".to_owned(),
        fix: "Link it.".to_owned(),
        frames: 1204,
        vlan: Some(UnknownVlan { vid: 300, frames: 1200, stacked: false }),
        frames_per_second: 20.0,
        last_summary: "52:54:00:00:00:01 > ff:ff:ff:ff:ff:ff vlan 300 ARP".to_owned(),
        last_age: Some(pbjson_types::Duration { seconds: 2, nanos: 0 }),
    };
    let mut trace = forwarded(host, Vec::new());
    trace.steps.push(TraceStep { drop_reason: reason, ..step("classify", "VLAN 300") });
    FrameTrace { verdict: Verdict::Dropped.into(), drops: vec![drop], ..trace }
}

fn forwarded(host: &str, copies: Vec<TraceCopy>) -> FrameTrace {
    FrameTrace {
        host: host.to_owned(),
        revision: 7,
        summary: "02:00:00:00:00:01 > ff:ff:ff:ff:ff:ff ethertype 0x88b5".to_owned(),
        frame_length: 60,
        steps: vec![step("rx", "interface eth1")],
        verdict: Verdict::Forwarded.into(),
        copies,
        ..FrameTrace::default()
    }
}

/// Mock trace service. On gw-a, the ingress port's name selects the test scenario. gw-b delivers the one-byte frame
/// `[1]` and drops all others; gw-c is down.
#[tonic::async_trait]
impl GatewayTrace for Api {
    async fn trace_frame(&self, request: Request<TraceFrameRequest>) -> Answer<FrameTrace> {
        self.record(&request).await?;
        let asked = request.metadata().get(HOST_HEADER).cloned();
        let host = asked.as_ref().map_or("gw-a", |host| host.to_str().unwrap());
        let TraceFrameRequest { port, frames, .. } = request.get_ref();
        let delivered = TraceCopy {
            kind: Kind::Port.into(),
            port: "accessPorts/p2".to_owned(),
            path: "accessPorts/p2 by interface vm2".to_owned(),
            rewrite: "leaves untagged".to_owned(),
            ..TraceCopy::default()
        };
        let trace = match (host, port.as_str()) {
            ("gw-a", "floods") => forwarded(
                host,
                vec![
                    tunnel(Kind::Host, "gw-b", &[1]),
                    tunnel(Kind::Host, "gw-c", &[1]),
                    tunnel(Kind::ExternalVtep, "rack7", &[1]),
                ],
            ),
            ("gw-a", "lost-there") => forwarded(host, vec![tunnel(Kind::Host, "gw-b", &[2])]),
            ("gw-a", "to-gw-c") => forwarded(host, vec![tunnel(Kind::Host, "gw-c", &[1])]),
            ("gw-a", "p2") => {
                let elsewhere = Failure::new(ErrorReason::ResourceNotFound, "p2 is on gw-b");
                return Err(elsewhere.with("portHost", &"gw-b").into());
            }
            ("gw-b", "p2") => forwarded(host, vec![delivered]),
            ("gw-b", "@gw-a") if frames[0][..] == [1] => forwarded(host, vec![delivered]),
            ("gw-c", _) => {
                let down = Failure::new(ErrorReason::MemberUnreachable, "gw-c does not answer");
                return Err(down.into());
            }
            _ => dropped(host),
        };
        let mut response = Response::new(trace);
        if let Some(host) = asked {
            response.metadata_mut().insert(HOST_HEADER, host);
        }
        Ok(response)
    }
}

#[test]
fn dropped_frame_prints_reason_and_fix_and_exits_with_11() {
    check(Mode::Healthy, "trace-dropped", &["trace", "--in", "t0", "--vlan", "300"], 11);
}

#[test]
fn trace_follows_tunnels_to_members_and_notes_unfollowed_copies() {
    check(Mode::Healthy, "trace-flooded", &["trace", "--in", "floods"], 0);
}

#[test]
fn trace_verdict_comes_from_the_last_host() {
    let daemon = Daemon::start(Mode::Healthy);
    for (line, code, verdict) in [
        ("--in lost-there", 11, "dropped: vlan_unknown on gw-b"),
        ("--in lost-there --no-follow", 0, "forwarded: 1 copy, to host gw-b"),
        ("--in to-gw-c", 6, "incomplete"),
        ("--in p2", 0, "forwarded: 1 copy, to accessPorts/p2 on gw-b"),
        ("--in floods --host gw-b", 11, "dropped: vlan_unknown on gw-b"),
        ("--in gw-b/t0", 11, "dropped: vlan_unknown on gw-b"),
    ] {
        let outcome = daemon.run(&["trace"].into_iter().chain(line.split(' ')).collect::<Vec<_>>());
        assert_eq!(outcome.code, code, "{line}: {outcome:?}");
        assert!(outcome.stdout.contains(&format!("VERDICT {verdict}")), "{line}: {outcome:?}");
    }
}

#[test]
fn trace_options_are_sent_to_the_daemon() {
    for (line, expected) in [
        (
            "--vlan 0x10 --inner-vlan 7 --tpid 0x88a8 --pcp 5 --ethertype 0x8847 --src 5254.0000.0001",
            r#"source: "52:54:00:00:00:01", destination: "", vid: Some(16), inner_vid: Some(7), tpid: Some(34984), pcp: 5, ether_type: Some(34887)"#,
        ),
        (
            "--src-ip 10.0.0.1 --dst-ip 10.0.0.2 --dport 53 --size 1500 --df",
            r#"destination_ip: "10.0.0.2", protocol: Udp, source_port: 0, destination_port: 53, size: Some(1500), dont_fragment: true"#,
        ),
        ("--hex 41:42 --vni 5001", r#"fields: None, frames: [b"AB"], vni: Some(5001)"#),
    ] {
        let daemon = Daemon::start(Mode::Healthy);
        let words = ["trace", "--in", "t0"].into_iter().chain(line.split(' '));
        assert_eq!(daemon.run(&words.collect::<Vec<_>>()).code, 11, "{line}");
        assert!(daemon.requests()[0].contains(expected), "{:?}", daemon.requests());
    }
}

#[test]
fn invalid_frame_input_is_rejected_before_any_request() {
    let daemon = Daemon::start(Mode::Healthy);
    let text = daemon.file("notes.txt", "this is no capture file, although it is long enough");
    for (arguments, code) in [
        (&["--hex", "ff", "--vlan", "1"][..], 2),
        (&["--hex", "fff"], 2),
        (&["--pcap", "/"], 5),
        (&["--src-ip", "10.0.0.1"], 2),
        (&["--pcap", "/no/such.pcap#2"], 3),
        (&["--pcap", text.to_str().unwrap()], 5),
    ] {
        let outcome = daemon.run(&[&["trace", "--in", "t0"], arguments].concat());
        assert_eq!(outcome.code, code, "{arguments:?}: {outcome:?}");
    }
    assert!(daemon.requests().is_empty());
}
