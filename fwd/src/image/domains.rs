//! The arrays of the learning domains. An image copies those of the previous image and appends the changed domains.
//! Replaced entries remain as waste until there is enough to justify a full re-encoding.

use std::sync::Arc;

use bridge_model::compile::{FidTable, OverLimit, RateLimitTable, Tables};
use bridge_model::topology::MacPolicy;
use bridge_model::types::{BridgePortId, Fid};

use super::egress_map::EgressMap;
use super::error::{ImageError, check_limit, dangling, index_u32};
use super::{BridgePortImage, BridgePortRange, FidImage, FidRules, GuardImage, Image, flood};
use crate::policer::Policer;

const MAX_BRIDGE_PORTS: usize = BridgePortId::MAX.0 as usize + 1;
/// Spare capacity for a typical change, so that the arrays are copied only once.
const SPARE_CAPACITY: usize = 256;

/// Returns the policer that enforces a rate limit.
type PolicerOf<'a> = &'a dyn Fn(&RateLimitTable) -> Arc<Policer>;

/// The per-domain arrays of an [`Image`] under construction.
pub(super) struct Domains {
    pub(super) fids: Vec<FidImage>,
    pub(super) rules: Vec<FidRules>,
    pub(super) bridge_ports: Vec<BridgePortImage>,
    pub(super) policies: Vec<MacPolicy>,
    pub(super) policers: Vec<Option<Arc<Policer>>>,
    pub(super) source_guards: Vec<Option<Arc<GuardImage>>>,
    pub(super) floods: Vec<u32>,
    /// Number of unreferenced entries in `bridge_ports`.
    pub(super) waste: usize,
}

impl Domains {
    pub(super) fn copy_of(previous: Option<&Image>) -> Self {
        fn copy<T: Copy>(before: &[T]) -> Vec<T> {
            let mut copy = Vec::with_capacity(before.len() + SPARE_CAPACITY);
            copy.extend_from_slice(before);
            copy
        }
        let Some(image) = previous else {
            let (fids, rules, policies, policers, source_guards, floods) = Default::default();
            // Index 0 holds an unused bridge port, which every lookup in an empty range resolves to.
            let bridge_ports = vec![BridgePortImage::UNUSED];
            return Self {
                fids,
                rules,
                bridge_ports,
                policies,
                policers,
                source_guards,
                floods,
                waste: 0,
            };
        };
        let mut fids = copy(&image.fids);
        set_switchover(&mut fids, &image.source.tables, false);
        Self {
            fids,
            rules: copy(&image.fid_rules),
            bridge_ports: copy(&image.bridge_ports[..image.source.bridge_ports]),
            policies: image.policies.to_vec(),
            policers: image.policers.to_vec(),
            source_guards: image.source_guards.to_vec(),
            floods: copy(&image.floods),
            waste: image.source.waste,
        }
    }

    /// Encodes the domains in `changed`, which must be ascending.
    pub(super) fn update(
        &mut self,
        tables: &Tables,
        changed: &[Fid],
        exits: &EgressMap,
        policer_of: PolicerOf<'_>,
    ) -> Result<(), ImageError> {
        let replaced = changed.iter().filter_map(|fid| self.fids.get(fid.index()));
        let mut replaced: Vec<BridgePortRange> = replaced.map(|fid| fid.bridge_ports).collect();
        replaced.dedup();
        self.waste += replaced.iter().map(|range| range.numbers().count()).sum::<usize>();
        self.fids.resize(tables.fids.len(), FidImage::default());
        self.rules.resize(tables.fids.len(), FidRules::default());
        let mut before: Option<(&FidTable, FidImage)> = None;
        for at in changed.iter().map(|fid| fid.index()) {
            let Some(fid) = tables.fids.get(at) else { break };
            // The 4096 domains of a transparent bridge are identical and share their entries.
            self.fids[at] = match before {
                Some((same, image)) if std::ptr::eq(same, fid) || same == fid => image,
                _ => self.append(fid, exits, policer_of)?,
            };
            before = Some((fid, self.fids[at]));
            self.rules[at] = FidRules { ageing: fid.ageing, limit: fid.mac_limit };
        }
        set_switchover(&mut self.fids, tables, true);
        Ok(())
    }

    fn append(
        &mut self,
        fid: &FidTable,
        exits: &EgressMap,
        policer_of: PolicerOf<'_>,
    ) -> Result<FidImage, ImageError> {
        if fid.bridge_ports.is_empty() {
            return Ok(FidImage::default());
        }
        check_limit("bridge ports of a learning domain", fid.bridge_ports.len(), MAX_BRIDGE_PORTS)?;
        let end = self.bridge_ports.len() + fid.bridge_ports.len();
        check_limit("bridge ports of all learning domains", end, BridgePortRange::FIRST_LIMIT)?;
        let first = index_u32("members", self.bridge_ports.len())?;
        // Out-of-range numbers map to the unused number 0.
        self.bridge_ports.push(BridgePortImage::UNUSED);
        for (number, bridge_port) in (0..).map(BridgePortId).zip(&fid.bridge_ports).skip(1) {
            let image = exits.encode_bridge_port(fid, bridge_port)?;
            if bridge_port.policy != MacPolicy::OPEN {
                self.policies.resize(self.bridge_ports.len(), MacPolicy::OPEN);
                self.policies.push(bridge_port.policy);
            }
            let is_flooded_elsewhere = image.is_local() && !fid.takes_floods(number);
            self.bridge_ports.push(if is_flooded_elsewhere {
                image.without_floods()
            } else {
                image
            });
        }
        for limit in &fid.rate_limits {
            self.policers.resize(end, None);
            let slot = self.policers.get_mut(first as usize + limit.bridge_port.index());
            *slot
                .ok_or_else(|| dangling(limit.object.to_string(), "member", limit.bridge_port))? =
                Some(policer_of(limit));
        }
        for (number, guard) in &fid.source_guards {
            self.source_guards.resize(end, None);
            let slot = self.source_guards.get_mut(first as usize + number.index());
            *slot.ok_or_else(|| dangling("a source guard", "member", number))? =
                Some(Arc::new(GuardImage::new(guard)));
        }
        let mut group = None;
        if let Some(flood_group) = fid.flood_group {
            group = Some(index_u32("members", self.bridge_ports.len())?);
            self.bridge_ports.push(exits.encode_flood_group(fid, flood_group.vni)?);
        }
        let lists = flood::append(fid, first, group, &mut self.floods)?;
        let over = fid.mac_limit.map_or(OverLimit::Forward, |limit| limit.over);
        let count = u16::try_from(fid.bridge_ports.len()).unwrap_or(u16::MAX);
        Ok(FidImage {
            bridge_ports: BridgePortRange::new(first, count),
            flood: lists.map(|list| list.first),
            flood_count: lists.map(|list| list.count),
            flood_peers: lists.map(|list| list.peers(&self.floods, &self.bridge_ports)),
            drops_over_limit: over == OverLimit::Drop,
            suppresses: fid.suppress || fid.snoops,
            has_rate_limits: !fid.rate_limits.is_empty(),
            has_source_guards: !fid.source_guards.is_empty(),
            has_isolation: fid.has_isolation,
            in_switchover: false,
            clamp_mtu: fid.tunnel_mtu.filter(|_| fid.clamp_mss).unwrap_or(0),
            mlag_port: fid.mlag_ports.first().map(|(id, _)| *id),
        })
    }
}

fn set_switchover(fids: &mut [FidImage], tables: &Tables, in_switchover: bool) {
    for switchover in &tables.switchovers {
        if let Some(fid) = fids.get_mut(switchover.fid.index()) {
            fid.in_switchover = in_switchover;
        }
    }
}
