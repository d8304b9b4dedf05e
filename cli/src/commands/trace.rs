//! `sluice trace`: where a frame would go and why, from host to host.

mod capture_file;
mod hops;
mod text;

use std::io::Write;

use futures_util::StreamExt as _;
use proto::failure::Failure as ApiFailure;
use proto::v1::frame_fields::Protocol as WireProtocol;
use proto::v1::trace_copy::Kind;
use proto::v1::{self, FrameTrace, TraceCopy, TraceFrameRequest};

use self::hops::{Hop, TraceOutput};
use crate::args::{FrameFields, Protocol, Trace};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Format, Output, Report};

/// Maximum number of tunnels that one trace follows, in total and concurrently.
const FOLLOWED_MAX: usize = 64;
const CONCURRENCY: usize = 8;

/// Traces a frame, then its copies on the hosts that they are tunnelled to.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: &Trace,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let first = begin(client, first_host(given)?, request(given)?).await?;
    let mut hops = vec![Hop::first(first)];
    let mut done = 0;
    while !given.no_follow && done < hops.len() {
        let tunnels = hops[done..].iter().filter_map(|hop| hop.trace.as_ref()).flat_map(tunnels);
        let followed =
            tunnels.enumerate().map(|(index, (from, copy))| {
                let has_room = hops.len() + index <= FOLLOWED_MAX && !copy.frames.is_empty();
                async move {
                    if has_room { follow(client, from, copy).await } else { too_far(from, copy) }
                }
            });
        let next: Vec<Hop> =
            futures_util::stream::iter(followed).buffered(CONCURRENCY).collect().await;
        done = hops.len();
        hops.extend(next);
    }
    let output = TraceOutput::new(hops);
    let names = output.exits().map(|(host, copy)| format!("{host}/{}", copy.port)).collect();
    let style = text::Style { colour: out.colour, is_wide: out.format == Format::Wide };
    out.report(&Report { value: &output, names, text: text::render(&output, style) })?;
    Ok(output.verdict.exit())
}

/// The host that `--in` or `--host` names.
fn first_host(given: &Trace) -> Result<Option<&str>, Failure> {
    match (given.ingress.host.as_deref(), given.host.as_deref()) {
        (Some(one), Some(other)) if one != other => {
            Err(Failure::Usage(format!("--in names {one} and --host {other}: give one of them")))
        }
        (one, other) => Ok(one.or(other)),
    }
}

fn request(given: &Trace) -> Result<TraceFrameRequest, Failure> {
    let frame = match (&given.hex, &given.pcap) {
        (Some(hex), _) => Some(hex.0.clone()),
        (None, Some(captured)) => Some(capture_file::frame(captured)?),
        (None, None) => None,
    };
    Ok(TraceFrameRequest {
        port: given.ingress.port.clone(),
        fields: frame.is_none().then(|| fields(&given.fields)),
        frames: frame.into_iter().map(Into::into).collect(),
        vni: given.vni,
    })
}

fn fields(given: &FrameFields) -> v1::FrameFields {
    fn text(value: Option<impl ToString>) -> String {
        value.map_or_default(|value| value.to_string())
    }
    let protocol = match given.protocol {
        Some(Protocol::Icmp) => WireProtocol::Icmp,
        Some(Protocol::Tcp) => WireProtocol::Tcp,
        Some(Protocol::Arp) => WireProtocol::Arp,
        None if given.src_port.or(given.dst_port).is_none() => WireProtocol::Unspecified,
        Some(Protocol::Udp) | None => WireProtocol::Udp,
    };
    v1::FrameFields {
        source: text(given.src),
        destination: text(given.dst),
        vid: given.vlan,
        inner_vid: given.inner_vlan,
        tpid: given.tpid.map(|tpid| tpid.ether_type().into()),
        pcp: given.pcp.unwrap_or_default(),
        ether_type: given.ethertype,
        source_ip: text(given.src_ip),
        destination_ip: text(given.dst_ip),
        protocol: protocol.into(),
        source_port: given.src_port.unwrap_or_default(),
        destination_port: given.dst_port.unwrap_or_default(),
        size: given.size,
        dont_fragment: given.df,
    }
}

async fn trace_on(client: &Client, request: TraceFrameRequest) -> Result<FrameTrace, Failure> {
    client.call("trace the frame", client.trace().trace_frame(request)).await
}

/// Traces on the named host, or else on the host that has the port.
async fn begin(
    client: &Client,
    host: Option<&str>,
    request: TraceFrameRequest,
) -> Result<FrameTrace, Failure> {
    if let Some(host) = host {
        return trace_on(&client.for_host(host)?, request).await;
    }
    let answer = trace_on(client, request.clone()).await;
    let Err(Failure::Api { status, .. }) = &answer else { return answer };
    let host = ApiFailure::from_status(status).and_then(|mut it| it.metadata.remove("portHost"));
    match host {
        Some(host) => trace_on(&client.for_host(&host)?, request).await,
        None => answer,
    }
}

/// Returns the frame copies that are tunnelled to other Sluice hosts, each with the name of the sending host.
fn tunnels(trace: &FrameTrace) -> impl Iterator<Item = (&str, &TraceCopy)> {
    let leaves = |copy: &&TraceCopy| copy.kind() == Kind::Host && copy.drop_reason.is_empty();
    trace.copies.iter().filter(leaves).map(|copy| (trace.host.as_str(), copy))
}

async fn follow(client: &Client, from: &str, copy: &TraceCopy) -> Hop {
    let port = format!("@{from}");
    let request = TraceFrameRequest { port, frames: copy.frames.clone(), ..Default::default() };
    let answer = async { trace_on(&client.for_host(&copy.peer)?, request).await }.await;
    Hop::next(from, &copy.peer, answer.map_err(|failure| cause(&failure)))
}

fn too_far(from: &str, copy: &TraceCopy) -> Hop {
    Hop::next(from, &copy.peer, Err(format!("a trace follows at most {FOLLOWED_MAX} tunnels")))
}

/// Returns the first line of the error, without the task description.
fn cause(failure: &Failure) -> String {
    let text = match failure {
        Failure::Api { status, .. } => status.message().to_owned(),
        other => other.to_string(),
    };
    text.lines().next().unwrap_or_default().to_owned()
}
