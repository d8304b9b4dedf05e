//! The arrays of the learning domains. An image copies those of the one before it, and appends the domains that have
//! changed. What they replace stays behind as waste, until there is enough of it to pay for encoding all anew.

use bridge_model::compile::{FidTable, OverLimit, Redirect, Tables};
use bridge_model::topology::MacPolicy;
use bridge_model::types::{Fid, MemberId};

use super::error::{ImageError, bound, index};
use super::exits::Exits;
use super::{FidImage, FidRules, Image, MemberImage, MemberRange, flood};

const MAX_MEMBERS: usize = MemberId::MAX.0 as usize + 1;
/// Room for a usual change, so that the arrays are copied only once.
const ROOM: usize = 256;

/// As the fields of [`Image`].
pub(super) struct Domains {
    pub(super) fids: Vec<FidImage>,
    pub(super) rules: Vec<FidRules>,
    pub(super) members: Vec<MemberImage>,
    pub(super) policies: Vec<MacPolicy>,
    pub(super) floods: Vec<u32>,
    /// How many of `members` nothing refers to.
    pub(super) waste: usize,
}

impl Domains {
    pub(super) fn after(previous: Option<&Image>) -> Self {
        fn copy<T: Copy>(before: &[T]) -> Vec<T> {
            let mut copy = Vec::with_capacity(before.len() + ROOM);
            copy.extend_from_slice(before);
            copy
        }
        let Some(image) = previous else {
            let (fids, rules, policies, floods) = Default::default();
            // What an empty range leads to.
            let members = vec![MemberImage::UNUSED];
            return Self { fids, rules, members, policies, floods, waste: 0 };
        };
        let mut fids = copy(&image.fids);
        set_passing(&mut fids, &image.source.tables, false);
        Self {
            fids,
            rules: copy(&image.fid_rules),
            members: copy(&image.members[..image.source.members]),
            policies: image.policies.to_vec(),
            floods: copy(&image.floods),
            waste: image.source.waste,
        }
    }

    /// Encodes the domains in `changed`, which ascend.
    pub(super) fn update(
        &mut self,
        tables: &Tables,
        changed: &[Fid],
        exits: &Exits,
    ) -> Result<(), ImageError> {
        let replaced = changed.iter().filter_map(|fid| self.fids.get(fid.index()));
        let mut replaced: Vec<MemberRange> = replaced.map(|fid| fid.members).collect();
        replaced.dedup();
        self.waste += replaced.iter().map(|range| range.numbers().count()).sum::<usize>();
        self.fids.resize(tables.fids.len(), FidImage::default());
        self.rules.resize(tables.fids.len(), FidRules::default());
        let mut before: Option<(&FidTable, FidImage)> = None;
        for at in changed.iter().map(|fid| fid.index()) {
            let Some(fid) = tables.fids.get(at) else { break };
            // The 4096 domains of a transparent bridge are alike and share what they have.
            self.fids[at] = match before {
                Some((same, image)) if std::ptr::eq(same, fid) || same == fid => image,
                _ => self.append(fid, exits)?,
            };
            before = Some((fid, self.fids[at]));
            let redirects = fid.members.iter().any(|member| member.redirect != Redirect::Never);
            self.rules[at] = FidRules { ageing: fid.ageing, limit: fid.mac_limit, redirects };
        }
        set_passing(&mut self.fids, tables, true);
        Ok(())
    }

    fn append(&mut self, fid: &FidTable, exits: &Exits) -> Result<FidImage, ImageError> {
        if fid.members.is_empty() {
            return Ok(FidImage::default());
        }
        bound("bridge ports of a learning domain", fid.members.len(), MAX_MEMBERS)?;
        let end = self.members.len() + fid.members.len();
        bound("bridge ports of all learning domains", end, MemberRange::FIRST_LIMIT)?;
        let first = index("members", self.members.len())?;
        // Number 0 is what numbers out of range are taken for.
        self.members.push(MemberImage::UNUSED);
        for (number, member) in (0..).map(MemberId).zip(&fid.members).skip(1) {
            let image = exits.member(fid, member)?;
            if member.policy != MacPolicy::OPEN {
                self.policies.resize(self.members.len(), MacPolicy::OPEN);
                self.policies.push(member.policy);
            }
            let is_flooded_elsewhere = image.is_local() && !fid.takes_floods(number);
            self.members.push(if is_flooded_elsewhere { image.without_floods() } else { image });
        }
        let mut group = None;
        if let Some(flood_group) = fid.flood_group {
            group = Some(index("members", self.members.len())?);
            self.members.push(exits.group(fid, flood_group.vni)?);
        }
        let lists = flood::append(fid, first, group, &mut self.floods)?;
        let over = fid.mac_limit.map_or(OverLimit::Forward, |limit| limit.over);
        let count = u16::try_from(fid.members.len()).unwrap_or(u16::MAX);
        Ok(FidImage {
            members: MemberRange::new(first, count),
            flood: lists.map(|list| list.first),
            flood_count: lists.map(|list| list.count),
            drops_over_limit: over == OverLimit::Drop,
            suppresses: fid.suppress,
            is_passing: false,
            clamp_mtu: fid.tunnel_mtu.filter(|_| fid.clamp_mss).unwrap_or(0),
        })
    }
}

fn set_passing(fids: &mut [FidImage], tables: &Tables, is_passing: bool) {
    for passing in &tables.passing {
        if let Some(fid) = fids.get_mut(passing.fid.index()) {
            fid.is_passing = is_passing;
        }
    }
}
