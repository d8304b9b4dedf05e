use bridge_model::site;
use bridge_model::topology::Topology;

use super::*;

const PRUNE_MAX: usize = 3;

fn site(objects: &str) -> Topology {
    site::parse("test", &format!("gatewayBridges: [{{name: gw}}]\n---\n{objects}")).unwrap()
}

fn imported(
    site: &Topology,
    table: &str,
    keys: &str,
    pruned_owner: Option<&str>,
) -> Result<Topology, Failure> {
    let assignments: Vec<_> = keys.split_whitespace().map(str::to_owned).collect();
    let (owner, prune_max) = (pruned_owner.unwrap_or_default(), pruned_owner.map(|_| PRUNE_MAX));
    merged(&Import { assignments: &assignments, owner, prune_max, ..plain(site) }, table)
}

fn plain(site: &Topology) -> Import<'_> {
    Import {
        site,
        source: "t.csv",
        assignments: &[],
        owner: "",
        prune_max: None,
        spared: [].into(),
        may_renumber: false,
    }
}

fn merged(import: &Import<'_>, table: &str) -> Result<Topology, Failure> {
    let table = vlan_table::read(table, &[]).map_err(|why| invalid("t.csv", &why))?;
    let Merged { objects, removed, .. } = import.merge(&table)?;
    let mut site = import.site.clone();
    for object in objects.into_values() {
        site.put(object);
    }
    for object in &removed {
        site.take(object);
    }
    Ok(site)
}

fn exported(site: &Topology) -> String {
    get::vlans_csv::text(site, &site.vlan_links.values().collect::<Vec<_>>())
}

#[test]
fn export_writes_what_was_imported() {
    for table in [
        "vid,name,vni,description\n30,Guest WiFi,7,\"a, b\"\n31,Büro,,'=1+1\n",
        "vid,name,vni,description,innerVid,bridge\n30,a,7,x,1,a\n30,a,7,y,2,a\n",
    ] {
        let site = imported(&site(""), table, "", None).unwrap();

        assert_eq!(exported(&site), table);
        assert_eq!(imported(&site, table, "", Some("")).unwrap(), site);
    }
}

#[test]
fn equal_names_never_join_vlans() {
    let before = site("vlans: [{vid: 9, name: web}]");
    let after = imported(&before, "vid,name\n1,web\n2,a b\n3,a/b\n4,", "", None).unwrap();

    let bridges: Vec<_> = after.vlan_links.values().map(|link| link.bridge.as_str()).collect();
    assert_eq!(bridges, ["vlan1", "a-b", "vlan3", "vlan4", "web"]);
}

#[test]
fn renamed_vlan_keeps_its_bridge_and_its_other_keys() {
    let before = site("vlans: [{vid: 9, name: web, vni: 7, ageing: 60, description: d}]");
    let after = imported(&before, "vid,name\n9,www", "", None).unwrap();

    assert_eq!(after.bridges, before.bridges);
    assert_eq!(exported(&after), "vid,name,vni,description,bridge\n9,www,7,d,web\n");
}

#[test]
fn arguments_fill_empty_cells() {
    let after =
        imported(&site(""), "vid,vni\n1,7\n2,\n", "vni={vid+10} labels.a=b gatewayBridge=gw", None);

    let expected = "vlans: [{vid: 1, vni: 7, labels: a=b}, {vid: 2, vni: 12, labels: a=b}]";
    assert_eq!(after.unwrap(), site(expected));
}

#[test]
fn prune_removes_only_the_owners_unlisted_vlans_of_that_gateway_bridge() {
    let before = site(
        "gatewayBridges: [{name: far}]\naccessPorts: [{name: p, bridge: vlan3}]\nvlans:\n\
         - {gatewayBridge: gw, vid: 1-3, owner: me}\n- {gatewayBridge: gw, vid: 4}\n\
         - {gatewayBridge: far, vid: 5, owner: me}",
    );
    let gone = |owner| {
        let after = imported(&before, "vid\n1\n", "gatewayBridge=gw", owner).unwrap();
        let gone = before.objects().filter(|object| after.object(object).is_none());
        gone.map(|object| object.to_string()).collect::<Vec<_>>().join(" ")
    };

    assert_eq!(gone(Some("me")), "bridges/vlan2 vlanLinks/gw/2 vlanLinks/gw/3");
    assert_eq!(gone(Some("")), "bridges/vlan4 vlanLinks/gw/4");
    assert_eq!(gone(None), "");
}

#[test]
fn conflict_between_rows_names_both() {
    for (table, words) in [
        ("vid\n1\n1", "t.csv: row 3: VLAN 1 is also in row 2"),
        ("vid,vni\n1,7\n2,7", "row 3: VNI 7 is also in row 2"),
        ("vid,vni,bridge\n1,7,a\n2,8,a", "row 3: row 2 shares bridges/a"),
        ("vid,gatewayBridge\n1,x", "row 2: the site has no gateway bridge \"x\""),
    ] {
        let error = imported(&site(""), table, "", None).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn name_alone_joins_no_bridge_that_is_in_use() {
    let port = "accessPorts: [{name: p, bridge: db}]";
    for (objects, expected) in [
        ("bridges: [{name: db}]", "db"),
        ("bridges: [{name: db, vni: 10300}]", "db"),
        ("bridges: [{name: db, vni: 7001}]", "vlan300"),
        ("bridges: [{name: db, owner: other}]", "vlan300"),
        (&format!("bridges: [{{name: db}}]\n{port}"), "vlan300"),
        ("bridges: [{name: db, vni: 1}, {name: vlan300, vni: 2}]", "gw-vlan300"),
        // The VLAN has only changed its VID.
        (&format!("vlans: [{{vid: 200, name: db, vni: 7001}}]\n{port}"), "db"),
    ] {
        let after = imported(&site(objects), "vid,name\n300,db\n", "vni={vid+10000}", Some(""));

        let bridges: Vec<_> =
            after.unwrap().vlan_links.values().map(|it| it.bridge.to_string()).collect();
        assert_eq!(bridges, [expected], "{objects}");
    }
}

#[test]
fn only_the_column_bridge_joins_a_network_that_has_the_vni() {
    let before = site("bridges: [{name: db, vni: 7}]\naccessPorts: [{name: p, bridge: db}]");

    let refused = imported(&before, "vid,name,vni\n300,db,7\n", "", None).unwrap_err().to_string();
    let after = imported(&before, "vid,vni,bridge\n300,7,db\n", "", None).unwrap();

    assert!(refused.contains("row 2: VNI 7 belongs to bridges/db"), "{refused}");
    assert_eq!((after.vlan_links.len(), after.bridges), (1, before.bridges));
}

#[test]
fn table_that_is_cut_within_any_row_changes_nothing() {
    for whole in [
        "vid,name,vni,description\n300,a,10300,Floor 1\n301,b,10301,Floor 1\n302,c,10302,Floor 2\n",
        "Name,VLAN ID,VNI\r\nb,301,7\r\na,300,10300\r\nc,30,10030\r\n",
        "vid,vni,Last updated\n300,10300,2025-01-01\n301,10301,2025-01-01\n",
        "vid\n3\n30\n300\n",
    ] {
        let before = imported(&site(""), whole, "", None).unwrap();
        for len in (0..whole.len()).filter(|len| !whole[..*len].ends_with(['\r', '\n'])) {
            let after = imported(&before, &whole[..len], "", Some(""));
            assert!(after.ok().is_none_or(|it| it == before), "{}", &whole[..len]);
        }
        assert_eq!(imported(&before, whole.trim_end(), "", Some("")).unwrap(), before);
    }
}

#[test]
fn prune_stops_at_its_limit() {
    let before = site("vlans: [{vid: 1-5}]");

    let refused = imported(&before, "vid\n1\n", "", Some("")).unwrap_err().to_string();

    assert!(refused.contains("lacks 4 of your VLANs, and --max-prune is 3: 2, 3, 4"), "{refused}");
    assert_eq!(imported(&before, "vid\n1-2\n", "", Some("")).unwrap().vlan_links.len(), 2);
}

#[test]
fn vni_that_vteps_use_changes_only_with_renumber() {
    let tunnel = |keys| format!("tunnels: [{{name: hv, zone: dc, remote: 192.0.2.9, {keys}}}]");
    let port = "accessPorts: [{name: p, bridge: web, host: a, interface: vm}]";
    for (zone, objects, refused) in [
        ("none", tunnel("vnis: all"), [true, true, true]),
        ("none", tunnel("vnis: 7"), [true, true, true]),
        ("none", tunnel("bridges: [web]"), [true, true, true]),
        ("evpn", "{}".to_owned(), [true, true, true]),
        ("none", port.to_owned(), [true, false, false]),
        ("none", tunnel("vnis: 8"), [false, false, false]),
    ] {
        let before = site(&format!(
            "hosts: [{{name: a, vtep: 192.0.2.1}}]\nvlans: [{{vid: 9, name: web, vni: 7}}]\n\
             tunnelZones: [{{name: dc, kind: vxlan, hosts: [a], controlPlane: {zone}}}]\n---\n{objects}"
        ));
        let is_refused = |(table, keys)| {
            let failure = imported(&before, table, keys, None).err();
            failure.is_some_and(|it| it.to_string().contains("VNIs: web (7 -> "))
        };

        let tables = [("vid,vni\n9,\n", ""), ("vid,vni\n9,8\n", ""), ("vid\n9\n", "vni={vid+10}")];
        assert_eq!(tables.map(is_refused), refused, "{zone} {objects}");
        let moved = ["vid,bridge\n9,other\n", "vid,vni,bridge\n9,8,other\n"];
        assert_eq!(moved.map(|table| is_refused((table, ""))), refused[..2], "{zone} {objects}");
        assert_eq!(imported(&before, "vid,vni\n9,7\n", "", None).unwrap(), before);
        let meant = merged(&Import { may_renumber: true, ..plain(&before) }, "vid,vni\n9,8\n");
        assert_eq!(exported(&meant.unwrap()), "vid,name,vni,description\n9,web,8,\n");
    }
}

#[test]
fn prune_spares_the_vlans_beyond_the_credential() {
    let before = site("vlans: [{vid: 1-3}]");
    let scope = bridge_model::replicated::Scope::from_terms(["vids=1-2"]).unwrap();
    let spared = scope.out_of_reach(&before).iter().map(Object::reference).collect();

    let after = merged(&Import { prune_max: Some(1), spared, ..plain(&before) }, "vid\n1\n");

    assert_eq!(after.unwrap(), site("vlans: [{vid: 1}, {vid: 3}]"));
}
