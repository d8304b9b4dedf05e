use proptest::prelude::*;

use super::*;

const PLAIN: &str =
    "vid,name,vni,description\n30,Guest WiFi,1030,\"Hall 1, east\"\n31,voice,1031,Phones\n";

fn shown(text: &str) -> Vec<String> {
    let row = |row: Row| {
        let (name, description) =
            (row.name.unwrap_or_default(), row.description.unwrap_or_default());
        format!("{}/{name}/{}/{description}", row.vid, row.vni.map_or(0, Vni::get))
    };
    read(text, &[])
        .unwrap_or_else(|why| panic!("{text}: {why}"))
        .rows
        .into_iter()
        .map(row)
        .collect()
}

/// The VNI of the first VLAN, or the refusal.
fn vni_of(text: &str, columns: &[&str]) -> String {
    let named: Vec<_> = columns.iter().map(|it| it.parse().unwrap()).collect();
    let vni = |table: Table| table.rows[0].vni.map_or("none".to_owned(), |vni| vni.to_string());
    read(text, &named).map_or_else(|why| why.to_string(), vni)
}

fn page(count: u32, vids: &[u16], links: &str) -> String {
    let vlans: Vec<_> =
        vids.iter().map(|vid| format!(r#"{{"vid":{vid},"name":"}}\"{{"}}"#)).collect();
    format!(r#"{{"count":{count},{links}"results":[{}]}}"#, vlans.join(","))
}

#[test]
fn table_reads_the_same_however_it_was_saved() {
    let separated = |by: &str| PLAIN.replace(", ", "~").replace(',', by).replace('~', ", ");
    for text in [
        PLAIN,
        PLAIN.trim_end(),
        &separated(";").replace('"', ""),
        &separated("\t"),
        &separated(" , "),
        &PLAIN.replace('\n', "\r"),
        &PLAIN.replace('\n', ",\r\n,,,\r\n \r\n"),
        &PLAIN.replace("1030", "1030.0").replace("t W", "t\u{a0}W"),
        &format!("sep=,\n\"DC\" list\nVLAN,,,\n\n{PLAIN}"),
        &format!("```csv\n{PLAIN}```\n"),
        "ID,Description,VLAN,VLAN ID,NAME,cf_vni\n1,\"Hall 1, east\",x,30,Guest WiFi,1030\n2,Phones,y,31,voice,1031",
        r#"{"count":2,"next":null,"results":[
            {"id":1,"vid":30,"name":"Guest WiFi","description":"Hall 1, east","custom_fields":{"vni":1030}},
            {"id":2,"vid":31,"name":"voice","description":"Phones","custom_fields":{"vni":null},
             "l2vpn_termination":{"l2vpn":{"identifier":1031,"type":{"value":"vxlan-evpn"}}}}]}"#,
    ] {
        assert_eq!(
            shown(text),
            ["30/Guest WiFi/1030/Hall 1, east", "31/voice/1031/Phones"],
            "{text}"
        );
    }
}

#[test]
fn row_may_be_a_range_or_end_early() {
    assert_eq!(shown("vid,name,vni\n1-2,a{vid},{vid+10}\n3\n"), ["1/a1/11/", "2/a2/12/", "3//0/"]);
    assert_eq!(shown(r#"[{"vid":1,"name":"\ud83d\ude42"}]"#), ["1/🙂/0/"]);
}

#[test]
fn custom_field_that_is_not_read_is_named() {
    let text = r#"[{"id":9,"vid":1,"custom_fields":{"fab_id":20500,"vni":7,"unset":null}}]"#;
    assert_eq!(read(text, &[]).unwrap().ignored, ["fab_id"]);
}

#[test]
fn mistake_names_its_row_and_cause() {
    for (text, words) in [
        ("", "it is empty"),
        ("vid,name\n", "lists no VLAN"),
        ("[]", "lists no VLAN"),
        ("id,name\n1,a", "add --column vid=id"),
        ("a,b\n1,a", "no column is named `vid`"),
        (
            "VLAN Name    Status\n---- ------- ------\n1    default active\n",
            "a switch's `show vlan`",
        ),
        ("sw1# show vlans\nRouting instance  VLAN name  Tag\n", "a switch's `show vlan`"),
        ("<!DOCTYPE html>\n<title>Log in</title>", "a web page"),
        ("vid,name,vni,description\n1,a,10301,x\n2,b,103", "row 3: the file looks cut off"),
        ("vid,name,vni\n1,a,10301\n2,b,103", "row 3: the file looks cut off"),
        ("vid,name,vni\n1,a,10301\n2,b,\0\0", "row 3: the file looks cut off"),
        ("vid,name\n1", "row 2: the file looks cut off"),
        ("vid,Name,name\n1,a,b", "row 1: two columns are named \"name\""),
        ("1,a\nvid,name\n2,b", "row 1: this looks like a VLAN"),
        ("vid,name\n1,\"a\nb\"\n\n,c", "row 4: the VID is missing"),
        ("vid\n4095\n9-1\n", "row 3: \"9-1\" is not a VID"),
        ("vid\n\"1,234\"", "without thousands separators"),
        ("vid;vni\n1;10.000", "row 2: \"10.000\" is not a VNI"),
        ("vid,name\n1,a, b", "row 2: \"b\" stands beyond the last column"),
        ("vid,name\n1,\"a\n2,b", "row 2: a cell begins with a quote"),
        ("vid,name\n1,\"a\n2,\"b\"", "row 2: a cell begins with a quote"),
        ("vid\n1-4094\n1-4094", "row 3: more than 5000 VLANs"),
        (r#"{"count":2,"next":"u","results":[{"vid":1}]}"#, "one page of a longer list"),
        (r#"{"detail":"Invalid token"}"#, "expected a list of VLANs"),
        (r#"[{"vid":1},{"id":2}]"#, "row 2: the VID is missing"),
    ] {
        let error = read(text, &[]).unwrap_err().to_string();
        assert!(error.contains(words), "{text}: {error}");
    }
}

#[test]
fn column_that_looks_like_a_vni_is_read_or_refused() {
    let custom = |fields: &str| format!(r#"[{{"vid":1,"custom_fields":{{{fields}}}}}]"#);
    let l2vpn = |keys: &str| format!(r#"[{{"vid":1,"l2vpn_termination":{{"l2vpn":{{{keys}}}}}}}]"#);
    let refused = "may stand for a VNI";
    let table: [(&str, &[&str], &str); 20] = [
        ("VLAN,VXLAN\n1,7\n", &[], "7"),
        ("VLAN,VXLAN\n1,yes\n", &[], "none"),
        ("vid,VXLAN L2 VNID\n1,7\n", &[], "7"),
        ("vid,vni,cf_L2VNID\n1,,7\n", &[], "7"),
        ("vid,vni,VNID\n1,7,8\n", &[], "\"vni\" and \"VNID\" have different VNIs"),
        ("vid,vni,VNID\n1,7,8\n", &["vni=vnid"], "8"),
        ("vid,L3 VNI,vNIC\n1,7,8\n", &[], "none"),
        ("vid,Fabric VNI\n1,7\n", &[], refused),
        ("vid,L2VPN\n1,web\n", &[], refused),
        ("vid,L2VPN\n1,\n", &[], "none"),
        ("vid,L2VPN\n1,web (7)\n", &["vni=L2VPN"], "7"),
        ("vid,L2VPN\n1,web (7)\n", &["vni="], "none"),
        ("id,vni\n1,7\n", &["vid=id"], "7"),
        ("vid\n1\n", &["vni=x"], "no column or field is named \"x\""),
        (&custom(r#""L2VNID":7"#), &[], "7"),
        (&custom(r#""evpn_id":7"#), &[], refused),
        (&custom(r#""x":7"#), &["vni=x"], "7"),
        (&custom(r#""x":7"#), &["vni=y"], "no column or field is named \"y\""),
        (&l2vpn(r#""identifier":7"#), &[], refused),
        (&l2vpn(r#""identifier":7,"type":"vpls""#), &[], "none"),
    ];
    for (text, columns, expected) in table {
        let found = vni_of(text, columns);
        assert!(
            found == expected || expected.len() > 4 && found.contains(expected),
            "{text}: {found}"
        );
    }
}

#[test]
fn pages_of_netbox_are_read_only_if_they_are_the_whole_list() {
    let (next, previous) = (r#""next":"u","#, r#""previous":"u","#);
    let (first, beyond) = (page(3, &[1, 2], next), page(3, &[], previous));

    assert_eq!(shown(&format!("{first}{}\n{beyond}", page(3, &[3], previous))).len(), 3);
    for (rest, words) in [
        (beyond, "some pages of a longer list"),
        (page(4, &[3, 4], previous), "disagree"),
        (r#"{"count":3,"results":[{"vid":3"#.to_owned(), "page 2, line 1"),
    ] {
        let error = vni_of(&format!("{first}{rest}"), &[]);
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn no_written_cell_is_a_formula() {
    let line = csv_line(["=1", " +1", "-1", "@a", "a;=1", "a-b"]);
    assert_eq!(line, "'=1,' +1,'-1,'@a,\"a;'=1\",a-b\n");
}

proptest! {
    #[test]
    fn written_text_reads_back(text in "[a=@'\",;|\t\r\n é-]{0,12}") {
        let table = read(&(csv_line(["vid", "description"]) + &csv_line(["7", &text])), &[]).unwrap();
        prop_assert_eq!(table.rows[0].description.as_deref(), Some(text.trim()));
    }
}
