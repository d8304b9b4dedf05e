//! Lists drop counts by port and reason, each with a sample frame.

mod known_vni;
mod remedy;

use std::cmp::Reverse;

use bridge_model::catalog::reason::{DropReason, Severity};
use bridge_model::replicated::ApiRole;
use bridge_model::topology::{Topology, VlanSet};
use bridge_model::types::{Name, VlanId};
use cluster::security::Caller;
use fwd::DropSample;
use fwd::counters::{Owner, PortSlot};
use proto::failure::Failure;
use proto::{field, v1};
use wire::ethernet::{HEADER_LEN, Header};

use super::counters::since_clear;
use super::timestamp;
use crate::state::tunnel_packet::Stray;
use crate::state::{Observed, Shared, SiteView};
use crate::status::owner_text;

const fn severity_rank(severity: Severity) -> u8 {
    match severity {
        Severity::Bug => 4,
        Severity::Attack => 3,
        Severity::Capacity => 2,
        Severity::Config => 1,
        Severity::Expected => 0,
    }
}

/// Cuts each sample after its Ethernet header and tags, unless `caller` could also see frames through a mirror.
pub(super) fn hide_payloads(response: &mut v1::ListDropsResponse, caller: Option<&Caller>) {
    if caller
        .is_some_and(|caller| caller.role >= ApiRole::Provisioner && !caller.scope.is_limited())
    {
        return;
    }
    for sample in response.drops.iter_mut().filter_map(|line| line.sample.as_mut()) {
        let len = Header::parse(&sample.octets).map_or(HEADER_LEN, |it| it.payload_offset());
        sample.octets.truncate(len);
    }
}

fn summary(sample: &DropSample) -> String {
    let text = wire::text::describe(&sample.head);
    let is_of_tunnel = matches!(sample.reason, DropReason::VniUnknown | DropReason::VtepUnknown);
    match Stray::of_sample(sample).filter(|_| is_of_tunnel).and_then(|it| it.outer()) {
        Some(outer) => format!("{text} VNI {}", outer.vni),
        None => text,
    }
}

/// Builds the `ListDrops` entry for one counter slot and drop reason, without the counts.
fn drop_line(
    shared: &Shared,
    observed: &Observed,
    (slot, reason): (PortSlot, DropReason),
) -> v1::Drop {
    let sample = observed.samples.get(slot, reason).map(|(moment, sample)| v1::FrameSample {
        octets: sample.head.to_vec().into(),
        frame_length: sample.len,
        time: Some(timestamp(shared.clock.wall_at(*moment))),
        summary: summary(sample),
        interface: shared
            .interfaces
            .all()
            .get(sample.interface)
            .map_or_default(|interface| interface.name.to_string()),
    });
    v1::Drop {
        reason: reason.name().to_owned(),
        stage: reason.stage().name().to_owned(),
        severity: reason.severity().name().to_owned(),
        meaning: reason.meaning().to_owned(),
        remedy: reason.remedy().to_owned(),
        sample,
        ..v1::Drop::default()
    }
}

/// Returns the VLANs whose frames `trunk` has dropped as `vlan_unknown`, most frames first.
pub(super) fn unknown_vlans(
    shared: &Shared,
    site: &SiteView,
    trunk: &Name,
) -> Vec<v1::UnknownVlan> {
    let Some(block) = site.slots.find_trunk(trunk) else { return Vec::new() };
    let gateway = site.topology.trunks.get(trunk).map(|trunk| &trunk.gateway_bridge);
    let links = gateway.into_iter().flat_map(|gateway| site.topology.links_of(gateway));
    let stacked: VlanSet =
        links.filter_map(|link| link.key.inner_vid.and(Some(link.key.vid))).collect();
    let slot = site.slots.find(&Owner::Port(trunk.clone()));
    let count = |vid: VlanId| {
        let baseline = slot.map(|slot| shared.baselines.lock().vid(slot, vid));
        let frames = shared.vid_counts(block, vid).since(baseline.unwrap_or_default()).unknown;
        (frames > 0).then(|| v1::UnknownVlan {
            vid: vid.get().into(),
            frames,
            stacked: stacked.contains(vid),
        })
    };
    let mut vlans: Vec<_> = VlanId::all().filter_map(count).collect();
    vlans.sort_by_key(|vlan| Reverse(vlan.frames));
    vlans
}

/// Whether the site has a port of this name, here or on another host.
fn is_port(topology: &Topology, name: &str) -> bool {
    let name = name.rsplit('/').next().unwrap_or(name);
    topology.trunks.contains_key(name) || topology.access_ports.contains_key(name)
}

/// Implements `ListDrops`.
pub(super) fn drops(
    shared: &Shared,
    request: &v1::ListDropsRequest,
) -> Result<v1::ListDropsResponse, Failure> {
    let wanted: Option<DropReason> = match request.reason.as_str() {
        "" => None,
        text => Some(text.parse().map_err(|why| field::bad("reason", &why))?),
    };
    let site = shared.site();
    let total = since_clear(shared);
    let observed = shared.observed.lock();
    let mut lines: Vec<(u8, v1::Drop)> = Vec::new();
    let mut last_cleared = None;
    let mut is_known = request.port.is_empty() || is_port(&site.topology, &request.port);
    let reasons = || DropReason::ALL.iter().copied().filter(|r| wanted.is_none_or(|w| w == *r));
    for (index, owner) in site.slots.owners().iter().enumerate() {
        let Some(slot) = PortSlot::from_index(index) else { continue };
        let name = owner_text(&site, owner);
        let is_named = |name: &str| name.rsplit('/').next() == Some(request.port.as_str());
        if !request.port.is_empty() && request.port != name && !is_named(&name) {
            continue;
        }
        is_known = true;
        let cleared = shared.baselines.lock().time(slot);
        last_cleared = last_cleared.max(cleared);
        for reason in reasons() {
            let frames = total.drops(slot, reason);
            if frames == 0 {
                continue;
            }
            let mut line = drop_line(shared, &observed, (slot, reason));
            let sample = observed.samples.get(slot, reason).map(|(_, sample)| sample);
            let specific =
                sample.and_then(|it| remedy::of_sample(&site.topology, &site.view.host, it));
            line.remedy = specific.unwrap_or(line.remedy);
            let outer = sample
                .filter(|_| reason == DropReason::VniUnknown)
                .and_then(|it| Stray::of_sample(it)?.outer());
            let of_closed_bridge = outer.and_then(|outer| known_vni::remedy(&site, outer.vni));
            // Such a drop only follows from another fault, so it comes after the drops of that.
            let rank =
                if of_closed_bridge.is_some() { 0 } else { severity_rank(reason.severity()) };
            line.remedy = of_closed_bridge.unwrap_or(line.remedy);
            line.port.clone_from(&name);
            line.frames = frames;
            if let (DropReason::VlanUnknown, Owner::Port(trunk)) = (reason, owner) {
                line.unknown_vlans = unknown_vlans(shared, &site, trunk);
            }
            line.clear_time = cleared.map(timestamp);
            line.frames_per_second = observed.window.per_second(|r| r.total.drops(slot, reason));
            lines.push((rank, line));
        }
    }
    if !is_known {
        return Err(cluster::api::not_found(&format!("port {}", request.port)));
    }
    if request.with_zero {
        for reason in reasons() {
            if !lines.iter().any(|(_, line)| line.reason == reason.name()) {
                let at = (PortSlot::UNATTRIBUTED, reason);
                let line = v1::Drop { sample: None, ..drop_line(shared, &observed, at) };
                lines.push((severity_rank(reason.severity()), line));
            }
        }
    }
    lines.sort_by_key(|(rank, line)| (line.frames == 0, Reverse(*rank), Reverse(line.frames)));
    let drops = lines.into_iter().map(|(_, line)| line).collect();
    Ok(v1::ListDropsResponse { drops, clear_time: last_cleared.map(timestamp) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn visible(frame: &[u8], caller: Option<&Caller>) -> usize {
        let sample = Some(v1::FrameSample { octets: frame.to_vec().into(), ..Default::default() });
        let drops = vec![v1::Drop { sample, ..Default::default() }];
        let mut response = v1::ListDropsResponse { drops, ..Default::default() };
        hide_payloads(&mut response, caller);
        response.drops[0].sample.as_ref().unwrap().octets.len()
    }

    #[test]
    fn viewer_sees_a_sample_only_up_to_the_end_of_its_tags() {
        let viewer = Caller::new("test", ApiRole::Viewer);
        let provisioner = Caller::new("test", ApiRole::Provisioner);
        let mut limited = provisioner.clone();
        limited.scope.vids = Some(VlanSet::all());
        for (tags, header_len) in [
            (&[][..], 14),
            (&[0x81, 0, 0, 9][..], 18),
            (&[0x88, 0xa8, 0, 9, 0x81, 0, 0, 9][..], 22),
        ] {
            let frame = [&[2_u8; 12][..], tags, &[8, 0][..], &[0x55; 50][..]].concat();

            assert_eq!(visible(&frame, Some(&viewer)), header_len);
            assert_eq!(visible(&frame, Some(&limited)), header_len);
            assert_eq!(visible(&frame, None), header_len);
            assert_eq!(visible(&frame, Some(&provisioner)), frame.len());
        }
        assert_eq!(visible(&[2; 5], Some(&viewer)), 5);
    }
}
