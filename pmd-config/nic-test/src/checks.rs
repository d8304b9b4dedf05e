//! The checks that need only a few frames. Each tries one direction.

use std::collections::BTreeSet;

use rte_rs::LinkState;

use crate::frames;
use crate::port::Port;

/// What a check has found, or how it has failed.
pub(crate) type Outcome = Result<String, String>;

const FIRST_FLOW: u16 = 49_152;
const FLOWS: u16 = 64;

pub(crate) fn cable(from: &mut Port<'_>, to: &mut Port<'_>) -> Outcome {
    from.connect(to)?;
    let speed = from.device.nic().and_then(|nic| nic.speed_mbps);
    Ok(speed.map_or_else(|| "direct".to_owned(), |speed| format!("direct, {speed} Mbit/s")))
}

pub(crate) fn all_arrive(from: &mut Port<'_>, to: &mut Port<'_>, frames: &[Vec<u8>]) -> Outcome {
    match frames.chunks(1).find(|frame| from.deliver(to, frame).is_none()) {
        Some(lost) => Err(format!("a frame of {} bytes is lost or changed", lost[0].len())),
        None => Ok("frames arrive unchanged".to_owned()),
    }
}

pub(crate) fn checksums(from: &mut Port<'_>, to: &mut Port<'_>) -> Outcome {
    let verdicts = [frames::vxlan(FIRST_FLOW), frames::damaged_vxlan(FIRST_FLOW)]
        .map(|frame| from.deliver(to, &[frame]).map(|arrival| arrival.is_verified));
    match verdicts {
        [_, Some(true)] => Err("a wrong UDP checksum passes as correct".to_owned()),
        [None, _] => Err("a VXLAN packet is lost or changed".to_owned()),
        [Some(false), _] => Err("the port does not verify VXLAN's UDP checksum".to_owned()),
        [Some(true), _] => Ok("right and wrong UDP checksums are told apart".to_owned()),
    }
}

/// Sends `frame` of many flows, which the outcome calls `kind`.
pub(crate) fn rss(
    from: &mut Port<'_>,
    to: &mut Port<'_>,
    kind: &str,
    frame: fn(u16) -> Vec<u8>,
) -> Outcome {
    let queue = |flow| Some(from.deliver(to, &[frame(flow)])?.queue);
    let queues: Option<BTreeSet<u16>> = (FIRST_FLOW..FIRST_FLOW + FLOWS).map(queue).collect();
    match queues.ok_or_else(|| format!("a {kind} packet is lost or changed"))?.len() {
        1 => Err(format!("{FLOWS} {kind} flows all use one queue")),
        count => Ok(format!("{FLOWS} {kind} flows use {count} queues")),
    }
}

pub(crate) fn link_down_and_up(from: &mut Port<'_>, to: &mut Port<'_>) -> Outcome {
    let is_noticed = from.device.set_link_down().map(|()| to.link_becomes(LinkState::Down));
    let restored = from.device.set_link_up();
    if !is_noticed.map_err(|why| why.to_string())? {
        return Err("the other end keeps its carrier".to_owned());
    }
    restored.map_err(|why| why.to_string())?;
    from.connect(to).map_err(|why| format!("the link does not return: {why}"))?;
    Ok("the other end loses its carrier, and frames pass again afterwards".to_owned())
}

pub(crate) fn receive_errors(_: &mut Port<'_>, to: &mut Port<'_>) -> Outcome {
    match to.device.statistics().map_err(|why| why.to_string())?.receive_errors {
        0 => Ok("none".to_owned()),
        count => Err(format!("{count} frames arrived damaged")),
    }
}
