//! Proptest strategies for commands. A generated command selects objects by index, and the indices are resolved against
//! the site when the command is applied.

use bridge_model::replicated::{Edit, Object, Presence, Refusal};
use bridge_model::topology::{Seed, StaticKey, StaticMac, Topology, TopologyError};
use bridge_model::types::{MacAddr, VlanId};
use oracle::generate::VIDS;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use crate::support::{name, site};

/// A generated edit, whose indices are resolved against the current site.
#[derive(Clone, Debug)]
pub(super) enum Draft {
    /// Puts an object from the pool of generated objects.
    Pool(Index, Presence),
    /// Updates an object of the site with the properties of a pool object of the same kind.
    Mixed(Index, Index),
    /// Removes an object of the site.
    Remove(Index),
    /// Removes an object of the pool, which may be absent from the site.
    RemoveFromPool(Index, bool),
    /// Replaces the site with one of the generated sites.
    Whole(Index),
    /// Puts a static MAC. These are generated separately, because the generated sites have few.
    Static(StaticMac),
}

/// A generated command.
#[derive(Clone, Debug)]
pub(super) enum Step {
    Change {
        edits: Vec<Draft>,
        revision: Option<i8>,
        etag: Option<(Index, i8)>,
        trial: bool,
    },
    Confirm(u8),
    Revert(u8, bool),
    Rollback(u8, Option<u8>),
    Restore(Index),
    /// Repeats the previous command.
    Again,
}

/// A pool of generated sites, and all of their objects.
#[derive(Clone, Debug)]
pub(super) struct Pool {
    pub(super) sites: Vec<Topology>,
    pub(super) objects: Vec<Object>,
}

pub(super) fn pool() -> BoxedStrategy<Pool> {
    vec(site(), 2..4)
        .prop_map(|sites| {
            let objects = sites.iter().flat_map(Topology::all_objects).collect();
            Pool { sites, objects }
        })
        .boxed()
}

fn static_mac() -> impl Strategy<Value = StaticMac> {
    let vid = || select(&VIDS[..]).prop_map(|raw| VlanId::new(raw).unwrap());
    let port = (select(vec!["t", "a", "f"]), 0..3_u8);
    let vids = (prop::option::weighted(0.6, vid()), prop::option::weighted(0.2, vid()));
    (0..3_u8, port, vids).prop_map(|(bridge, (kind, port), (vid, payload_vid))| {
        let mac = MacAddr::new([2, 0, 0, 0, 0, bridge]).try_into().unwrap();
        let key = StaticKey { bridge: name(&format!("b{bridge}")), mac, payload_vid };
        let vid = vid.map(|vid| (vid, None));
        StaticMac { key, port: name(&format!("{kind}{port}")), vid, seed: Seed::default() }
    })
}

pub(super) fn draft() -> impl Strategy<Value = Draft> {
    let index = any::<Index>;
    let presence = select(vec![Presence::Any, Presence::Any, Presence::Absent, Presence::Present]);
    prop_oneof![
        8 => (index(), presence).prop_map(|(at, presence)| Draft::Pool(at, presence)),
        4 => (index(), index()).prop_map(|(at, other)| Draft::Mixed(at, other)),
        4 => index().prop_map(Draft::Remove),
        1 => (index(), any::<bool>()).prop_map(|(at, allow)| Draft::RemoveFromPool(at, allow)),
        1 => index().prop_map(Draft::Whole),
        3 => static_mac().prop_map(Draft::Static),
    ]
}

pub(super) fn step() -> BoxedStrategy<Step> {
    let edits = prop_oneof![6 => vec(draft(), 1..4), 1 => vec(draft(), 17..30)];
    let revision = prop::option::weighted(0.1, -1..1_i8);
    let etag = prop::option::weighted(0.15, (any::<Index>(), -1..1_i8));
    let trial = prop::bool::weighted(0.1);
    let a_change = (edits, revision, etag, trial)
        .prop_map(|(edits, revision, etag, trial)| Step::Change { edits, revision, etag, trial });
    prop_oneof![
        16 => a_change,
        2 => (0..3_u8).prop_map(Step::Confirm),
        2 => (0..2_u8, any::<bool>()).prop_map(|(back, expired)| Step::Revert(back, expired)),
        3 => (0..9_u8, prop::option::weighted(0.1, 0..2_u8)).prop_map(|(b, e)| Step::Rollback(b, e)),
        1 => any::<Index>().prop_map(Step::Restore),
        1 => Just(Step::Again),
    ]
    .boxed()
}

/// Gives `object` the identity of `like`, to form an update.
fn renamed(object: Object, like: &Object) -> Object {
    match (object, like) {
        (Object::Host(mut new), Object::Host(old)) => {
            new.name = old.name.clone();
            Object::Host(new)
        }
        (Object::Bridge(mut new), Object::Bridge(old)) => {
            new.name = old.name.clone();
            Object::Bridge(new)
        }
        (Object::GatewayBridge(mut new), Object::GatewayBridge(old)) => {
            new.name = old.name.clone();
            Object::GatewayBridge(new)
        }
        (Object::Trunk(mut new), Object::Trunk(old)) => {
            new.name = old.name.clone();
            Object::Trunk(new)
        }
        (Object::VlanLink(mut new), Object::VlanLink(old)) => {
            // Generated links all set `join`, so clear it on some.
            new.key = old.key.clone();
            new.join = old.key.vid.get() % 20 == 0;
            Object::VlanLink(new)
        }
        (Object::AccessPort(mut new), Object::AccessPort(old)) => {
            new.name = old.name.clone();
            Object::AccessPort(new)
        }
        (Object::StaticMac(mut new), Object::StaticMac(old)) => {
            new.key = old.key.clone();
            Object::StaticMac(new)
        }
        (Object::TunnelZone(mut new), Object::TunnelZone(old)) => {
            new.name = old.name.clone();
            Object::TunnelZone(new)
        }
        (Object::Tunnel(mut new), Object::Tunnel(old)) => {
            new.name = old.name.clone();
            Object::Tunnel(new)
        }
        (_, like) => like.clone(),
    }
}

impl Draft {
    pub(super) fn edit(&self, site: &Topology, pool: &Pool) -> Edit {
        let there = site.all_objects();
        let pick = |at: &Index| {
            let pool = at.get(&pool.objects);
            if there.is_empty() { pool } else { at.get(&there) }.clone()
        };
        match self {
            Self::Pool(at, presence) => Edit::Put(at.get(&pool.objects).clone(), *presence),
            Self::Mixed(at, other) => {
                let like = pick(at);
                let kind = like.reference().kind;
                let alike: Vec<_> =
                    pool.objects.iter().filter(|o| o.reference().kind == kind).collect();
                let new = if alike.is_empty() { &like } else { *other.get(&alike) };
                Edit::Put(renamed(new.clone(), &like), Presence::Any)
            }
            Self::Remove(at) => Edit::Remove { object: pick(at).reference(), allow_missing: false },
            Self::RemoveFromPool(at, allow_missing) => {
                let object = at.get(&pool.objects).reference();
                Edit::Remove { object, allow_missing: *allow_missing }
            }
            Self::Static(entry) => Edit::Put(Object::StaticMac(entry.clone()), Presence::Any),
            Self::Whole(at) => Edit::Replace(Box::new(at.get(&pool.sites).clone())),
        }
    }
}

/// Runs the full validation on `after`, and reports errors as the state machine would for a change from `before`.
pub(super) fn full_check(before: &Topology, after: &Topology) -> Result<(), Refusal> {
    let of_change = |errors: Vec<TopologyError>| {
        Refusal::Limits(errors.into_iter().map(|error| error.relative_to(before, after)).collect())
    };
    after.check().map_err(of_change)
}

/// Reference implementation of applying edits to a site.
pub(super) fn edited(site: &Topology, edits: &[Edit]) -> Result<Topology, Refusal> {
    let mut site = site.clone();
    for edit in edits {
        match edit {
            Edit::Put(object, presence) => {
                let name = object.reference();
                match (presence, site.object(&name).is_some()) {
                    (Presence::Absent, true) => return Err(Refusal::Exists(name)),
                    (Presence::Present, false) => return Err(Refusal::Missing(name)),
                    _ => site.put(object.clone()),
                };
            }
            Edit::Remove { object, allow_missing } => {
                if site.take(object).is_none() && !allow_missing {
                    return Err(Refusal::Missing(object.clone()));
                }
            }
            Edit::Replace(newer) => site = Topology::clone(newer),
        }
    }
    Ok(site)
}
