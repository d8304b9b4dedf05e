//! Finds the objects that a command names: `trunks/t-a`, `trunk t-a`, `t-a` or `vlan 10`.

use std::collections::BTreeSet;

use bridge_model::text::Quoted;
use bridge_model::topology::{Failover, Kind, ObjectRef, Topology, VlanLink};

use super::get;
use super::vlan_range::VlanRange;
use crate::args::{Listed, Subject};
use crate::client::Client;
use crate::failure::Failure;

/// Returns the objects that `subject` and the `name` after it stand for. VLANs give their links, then their bridges.
/// `verb` is the command, for error messages.
pub(super) async fn resolve(
    client: &Client,
    verb: &str,
    subject: &Subject,
    name: Option<&str>,
) -> Result<Vec<ObjectRef>, Failure> {
    let (word, name) = (subject.word.as_str(), name.map(str::to_owned));
    let unknown = match &subject.listed {
        Ok(Listed::Objects(target)) => match get::one_name(target.name.clone(), name)? {
            Some(name) => return named(target.kind, &name),
            None if target.kind == Kind::Failover => return Ok(vec![Failover::reference()]),
            None => {
                let kind = target.kind.collection();
                format!("the name is missing: sluice {verb} {kind}/NAME; see `sluice get {kind}`")
            }
        },
        Ok(Listed::Vlans(list)) => {
            let usage = || Failure::Usage(format!("the VLAN is missing: sluice {verb} vlan 100"));
            let list = get::one_name(list.clone(), name)?.ok_or_else(usage)?;
            let site = get::whole_site(client).await?.topology;
            return Ok(with_bridges(&links(&site, &list)?));
        }
        Ok(Listed::Interfaces(_)) => {
            let commands = "`sluice get interfaces` and `sluice interface --help`";
            let why = format!("an interface is no object of the site; see {commands}");
            return Err(Failure::Usage(why));
        }
        Ok(Listed::Kinds(_)) => {
            return Err(Failure::Usage(format!("name one object: sluice {verb} KIND/NAME")));
        }
        Err(why) if name.is_some() => {
            return Err(Failure::Usage(format!("{}: {why}", Quoted(word))));
        }
        Err(why) => format!("the site has no object {}, and there is {why}", Quoted(word)),
    };
    // Even a word for a kind may be a name, as `gw` often is.
    let found = by_name(&get::whole_site(client).await?.topology, word)?;
    found.map(|object| vec![object]).ok_or(Failure::Usage(unknown))
}

/// Returns one object, or the VLAN links of a range.
pub(super) fn named(kind: Kind, name: &str) -> Result<Vec<ObjectRef>, Failure> {
    let range = VlanRange::of_links(name).filter(|_| kind == Kind::VlanLink);
    Ok(match range.transpose()? {
        Some(range) => range.vids.iter().map(|vid| ObjectRef::new(kind, range.link(vid))).collect(),
        None => vec![ObjectRef::new(kind, name)],
    })
}

/// Returns the object of any kind that has this name. Fails if there are several.
fn by_name(site: &Topology, name: &str) -> Result<Option<ObjectRef>, Failure> {
    let candidates = Kind::ALL.iter().map(|kind| ObjectRef::new(*kind, name));
    let mut found: Vec<_> = candidates.filter(|object| site.object(object).is_some()).collect();
    if found.len() < 2 {
        return Ok(found.pop());
    }
    let names: Vec<_> = found.iter().map(ToString::to_string).collect();
    Err(Failure::Usage(format!("several objects have this name: write {}", names.join(" or "))))
}

/// Returns the links of the VLANs in `list`, such as `10` or `gw/100-199`. Fails if there is none.
pub(super) fn links<'a>(site: &'a Topology, list: &str) -> Result<Vec<&'a VlanLink>, Failure> {
    let VlanRange { gateway_bridge, vids } = VlanRange::in_site(list, site)?;
    let is_listed =
        |link: &&VlanLink| link.key.gateway_bridge == gateway_bridge && vids.contains(link.key.vid);
    let links: Vec<_> = site.vlan_links.values().filter(is_listed).collect();
    if links.is_empty() {
        let message = format!("VLAN {vids} has no link to a bridge\n  see `sluice get vlans`");
        return Err(Failure::NotFound { message });
    }
    Ok(links)
}

fn with_bridges(links: &[&VlanLink]) -> Vec<ObjectRef> {
    let bridges: BTreeSet<_> =
        links.iter().map(|link| ObjectRef::new(Kind::Bridge, &link.bridge)).collect();
    links.iter().map(|link| ObjectRef::new(Kind::VlanLink, &link.key)).chain(bridges).collect()
}

#[cfg(test)]
mod tests {
    use bridge_model::site;

    use super::*;

    const SITE: &str = "\
gatewayBridges: [{name: gw}]
bridges: [{name: web}, {name: gw}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}, {gatewayBridge: gw, vid: 11, bridge: web}]";

    #[test]
    fn bare_name_must_be_unique_among_all_kinds() {
        let site = site::parse_objects("test", SITE).unwrap();

        assert_eq!(by_name(&site, "web").unwrap(), Some(ObjectRef::new(Kind::Bridge, "web")));
        assert_eq!(by_name(&site, "db").unwrap(), None);
        let error = by_name(&site, "gw").unwrap_err().to_string();
        assert!(error.ends_with("write bridges/gw or gatewayBridges/gw"), "{error}");
    }

    #[test]
    fn vlans_are_their_links_and_each_bridge_once() {
        let site = site::parse_objects("test", SITE).unwrap();

        let objects = with_bridges(&links(&site, "1-20").unwrap());

        let names: Vec<_> = objects.iter().map(ToString::to_string).collect();
        assert_eq!(names, ["vlanLinks/gw/10", "vlanLinks/gw/11", "bridges/web"]);
        assert!(links(&site, "12").is_err());
    }
}
