//! Reads the pages of NetBox's answer to `GET /api/ipam/vlans/`, or a plain JSON list of VLANs.

use std::collections::BTreeSet;

use super::columns::{Layout, NamedColumn};
use super::{Builder, Cells, Column, InvalidTable, trim};
use crate::site::node::{self, Node, Value};
use crate::text::{Quoted, parse_number};

/// Whether the text begins like JSON, possibly in a code fence. The title of a CSV file may begin with a bracket too.
pub fn is_json(text: &str) -> bool {
    let text = text.trim_start().trim_start_matches("```json").trim_start();
    text.strip_prefix('[').unwrap_or(text).trim_start().starts_with(['{', ']'])
        || text.starts_with("//")
}

/// Passes the VLANs of a JSON text to `builder`.
pub(super) fn read(
    text: &str,
    named: &[NamedColumn],
    builder: &mut Builder,
) -> Result<(), InvalidTable> {
    let pages = pages(text)?;
    let vlans = vlans(&pages)?;
    let (mut all_headings, mut ignored) = (BTreeSet::new(), BTreeSet::new());
    for (number, vlan) in (1..).zip(&vlans) {
        let (headings, values): (Vec<_>, Vec<_>) = fields(vlan).unzip();
        all_headings.extend(headings.iter().cloned());
        let layout = Layout::new(headings, named);
        // NetBox's own fields are the same everywhere, but any custom field may hold the VNI.
        let unread = layout.headings.iter().zip(&values).enumerate().filter(|(at, (_, value))| {
            layout.column_at(*at).is_none() && !matches!(value, Value::Null)
        });
        ignored.extend(unread.filter_map(|(_, (it, _))| it.strip_prefix("cf_")).map(str::to_owned));
        builder.add(number, cells(vlan, &layout, &values, named))?;
    }
    builder.table.ignored = ignored.into_iter().collect();
    let all_headings = Vec::from_iter(all_headings);
    match named.iter().find(|it| it.is_lacking(&all_headings)) {
        Some(lacking) if !vlans.is_empty() => Err(InvalidTable(lacking.not_found())),
        _ => Ok(()),
    }
}

/// Parses the objects that follow one another in a text, as `curl` prints several answers.
fn pages(text: &str) -> Result<Vec<Node>, InvalidTable> {
    let (mut pages, mut rest) = (Vec::new(), text);
    while pages.is_empty() || !rest.is_empty() {
        let is_followed = |len: &usize| rest[*len..].trim_start().starts_with('{');
        let (page, after) =
            rest.split_at(object_len(rest).filter(is_followed).unwrap_or(rest.len()));
        let read = node::read(page).map_err(|error| {
            let page = if pages.is_empty() {
                String::new()
            } else {
                format!("page {}, ", pages.len() + 1)
            };
            let (line, column) = (error.line, error.column);
            InvalidTable(format!("{page}line {line}, column {column}: {}", error.message))
        })?;
        pages.push(read);
        rest = after.trim_start();
    }
    Ok(pages)
}

/// The length of the JSON object with which a text begins.
fn object_len(text: &str) -> Option<usize> {
    let (mut depth, mut is_quoted, mut is_escaped) = (0_usize, false, false);
    let text = Some(text).filter(|it| it.trim_start().starts_with('{'))?;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_quoted = !is_quoted,
            b'{' if !is_quoted => depth += 1,
            b'}' if !is_quoted && depth <= 1 => return Some(at + 1),
            b'}' if !is_quoted => depth -= 1,
            _ => {}
        }
    }
    None
}

/// The VLANs of all pages. Fails unless they are the whole list, because a prune would remove the rest.
fn vlans(pages: &[Node]) -> Result<Vec<&Node>, InvalidTable> {
    let mut vlans = Vec::new();
    for page in pages {
        let Value::List(items) = &page.get("results").unwrap_or(page).value else {
            let why = "expected a list of VLANs, or an answer of NetBox with `results`";
            return Err(InvalidTable(why.to_owned()));
        };
        vlans.extend(items.iter());
    }
    let count = |page: &Node| page.get("count").and_then(Node::text).and_then(parse_number);
    let counts: BTreeSet<_> = pages.iter().filter_map(count).collect();
    if counts.len() > 1 {
        let why =
            "its pages disagree on the number of VLANs: the list has changed, so fetch it again";
        return Err(InvalidTable(why.to_owned()));
    }
    let links = |page: Option<&Node>, key| {
        page.and_then(|it| it.get(key)?.text()).is_some_and(|url| !url.is_empty())
    };
    let is_part = counts.first().is_some_and(|count| *count > vlans.len() as u64);
    if is_part || links(pages.first(), "previous") || links(pages.last(), "next") {
        let what = if pages.len() == 1 { "one page" } else { "some pages" };
        return Err(InvalidTable(format!(
            "it is {what} of a longer list, with only {} of its VLANs: fetch them all, as \
             docs/operate/changes.md#from-netbox shows",
            vlans.len()
        )));
    }
    Ok(vlans)
}

/// The fields of a VLAN, with its custom fields named as in NetBox's CSV.
fn fields(vlan: &Node) -> impl Iterator<Item = (String, &Value)> {
    let own = vlan.entries().iter().filter(|(_, key, _)| key != "l2vpn_termination");
    let custom = vlan.get("custom_fields").map_or(&[][..], Node::entries);
    (own.map(|(_, key, node)| (key.clone(), &node.value)))
        .chain(custom.iter().map(|(_, key, node)| (format!("cf_{key}"), &node.value)))
        .chain(l2vpn(vlan).map(|it| ("L2VPN".to_owned(), it.shown)))
}

fn cells(
    vlan: &Node,
    layout: &Layout,
    values: &[&Value],
    named: &[NamedColumn],
) -> Result<Cells, String> {
    let text = |(at, value): (usize, &&Value)| match (value, layout.column_at(at)) {
        (Value::Null, _) => Ok(String::new()),
        (Value::Scalar(text), _) => Ok(trim(text).to_owned()),
        (other, Some(_)) => {
            let (key, found) = (Quoted(&layout.headings[at]), other.type_name());
            Err(format!("expected a single value for {key}, found {found}"))
        }
        // NetBox shows a related object by this field.
        (Value::Map(entries), None) => {
            let shown = entries.iter().find(|(_, key, _)| key == "display");
            Ok(shown.and_then(|(.., it)| it.text()).unwrap_or_default().to_owned())
        }
        (Value::List(items), None) => {
            Ok(items.iter().find_map(Node::text).unwrap_or_default().to_owned())
        }
    };
    let row: Vec<_> = values.iter().enumerate().map(text).collect::<Result<_, _>>()?;
    let is_chosen = named.iter().any(|it| it.column == Column::Vni);
    layout.cells(&row, l2vpn(vlan).and_then(|it| it.vni).filter(|_| !is_chosen))
}

/// The L2VPN of a VLAN, if it has an identifier that is or may be a VNI.
struct L2vpn<'n> {
    shown: &'n Value,
    /// The identifier, if the type is known to be `vxlan` or `vxlan-evpn`.
    vni: Option<&'n str>,
}

fn l2vpn(vlan: &Node) -> Option<L2vpn<'_>> {
    let l2vpn = vlan.get("l2vpn_termination")?.get("l2vpn")?;
    let identifier = l2vpn.get("identifier")?;
    let kind = l2vpn.get("type").and_then(|kind| kind.get("value").unwrap_or(kind).text());
    let found = L2vpn { shown: &identifier.value, vni: kind.and(identifier.text()) };
    kind.is_none_or(|kind| kind.starts_with("vxlan")).then_some(found)
}
