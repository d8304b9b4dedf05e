//! Reads the answer of NetBox to `GET /api/ipam/vlans/`, or a plain JSON list of VLANs.

use super::{Builder, Cells, Column, InvalidTable, trim};
use crate::site::node::{self, Node, Value};
use crate::text::parse_number;

/// Whether the text begins like JSON, possibly in a code fence. The title of a CSV file may begin with a bracket too.
pub(super) fn is_json(text: &str) -> bool {
    let text = text.trim_start().trim_start_matches("```json").trim_start();
    text.strip_prefix('[').unwrap_or(text).trim_start().starts_with(['{', ']'])
        || text.starts_with("//")
}

/// Passes the VLANs of a JSON text to `builder`.
pub(super) fn read(text: &str, builder: &mut Builder) -> Result<(), InvalidTable> {
    let root = node::read(text).map_err(|error| {
        InvalidTable(format!("line {}, column {}: {}", error.line, error.column, error.message))
    })?;
    let Value::List(items) = &root.get("results").unwrap_or(&root).value else {
        let why = "expected a list of VLANs, or an answer of NetBox with `results`";
        return Err(InvalidTable(why.to_owned()));
    };
    let count = root.get("count").and_then(Node::text).and_then(parse_number);
    let has_page = |key| root.get(key).and_then(Node::text).is_some_and(|url| !url.is_empty());
    if has_page("next") || has_page("previous") || count > Some(items.len() as u64) {
        return Err(InvalidTable(format!(
            "it is one page of a longer list, with only {} of its VLANs: ask NetBox with limit=0, or export CSV",
            items.len()
        )));
    }
    (1..).zip(items.iter()).try_for_each(|(number, item)| builder.add(number, cells(item)))
}

fn cells(vlan: &Node) -> Result<Cells, String> {
    let mut cells = Cells::new();
    for column in Column::ALL {
        let mut found = field(vlan, column);
        if column == Column::Vni {
            let custom = vlan.get("custom_fields").and_then(|fields| field(fields, column));
            found = found.or_else(|| custom.filter(|it| it.text().is_some()));
            found = found.or_else(|| l2vpn_vni(vlan)).or(custom);
        }
        let text = match found.map(|node| &node.value) {
            None => continue,
            Some(Value::Null) => "",
            Some(Value::Scalar(text)) => trim(text),
            Some(other) => {
                let (key, found) = (column.heading(), other.type_name());
                return Err(format!("expected a single value for {key}, found {found}"));
            }
        };
        cells.insert(column, text.to_owned());
    }
    Ok(cells)
}

fn field(object: &Node, column: Column) -> Option<&Node> {
    let keys: Vec<_> = object.entries().iter().map(|(_, key, _)| key).collect();
    Some(&object.entries().get(column.find(&keys)?)?.2)
}

/// The identifier of the VLAN's L2VPN, if that is of type `vxlan` or `vxlan-evpn`.
fn l2vpn_vni(vlan: &Node) -> Option<&Node> {
    let l2vpn = vlan.get("l2vpn_termination")?.get("l2vpn")?;
    let kind = l2vpn.get("type")?;
    let is_vxlan = kind.get("value").unwrap_or(kind).text()?.starts_with("vxlan");
    l2vpn.get("identifier").filter(|_| is_vxlan)
}
