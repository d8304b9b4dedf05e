//! The terms of `sluice explain`, read from the manual's glossary and its table of objects.

use std::sync::LazyLock;

use super::{Category, Topic};

const PAGES: [&str; 2] =
    [include_str!("../../../docs/concepts.md"), include_str!("../../../docs/glossary.md")];

/// Alternative names, each with the term that it stands for.
const ALIASES: &[(&str, &str)] = &[
    ("backup", "backup-forwarder"),
    ("DF", "designated-forwarder"),
    ("generation", "assignment"),
    ("LAG member", "LAG"),
    ("lease holder", "lease"),
    ("MAC table", "FDB"),
    ("pulse", "heartbeat"),
    ("segment", "Ethernet-segment"),
    ("site file", "site"),
    ("sluice-guard", "link-watchdog"),
    ("station", "end-host"),
];

/// The rows of each page's first table: each term, and its meaning as plain text.
static ROWS: LazyLock<Vec<(&str, String)>> = LazyLock::new(|| {
    let rows = PAGES.into_iter().flat_map(|page| {
        let rows = page.lines().skip_while(|line| !line.starts_with("|--")).skip(1);
        rows.take_while(|line| line.starts_with('|'))
    });
    rows.filter_map(|row| {
        let mut cells = row.split('|').skip(1).map(str::trim);
        Some((cells.next()?, to_sentence(cells.next()?)))
    })
    .collect()
});

/// Turns a table cell into a sentence without links or emphasis.
fn to_sentence(cell: &str) -> String {
    let mut text = without_links(cell).replace('*', "") + ".";
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}

fn without_links(mut markdown: &str) -> String {
    let mut text = String::new();
    while let Some((before, after)) = markdown.split_once("](") {
        text.extend(before.split('['));
        markdown = after.split_once(')').map_or("", |(_, rest)| rest);
    }
    text + markdown
}

/// Returns a topic for each term. One row may define several terms; an abbreviation in parentheses is left to
/// [`ALIASES`]. Hyphens replace spaces, so that names need no quotes on a command line.
pub(super) fn topics() -> impl Iterator<Item = Topic> {
    ROWS.iter().flat_map(|(names, meaning)| {
        let names = names.split_once(" (").map_or(*names, |(names, _)| names);
        names.split(", ").map(move |name| {
            Topic::new(name.trim_matches('`').replace(' ', "-"), Category::Term, meaning)
        })
    })
}

/// Whether `asked` names `term` or an alias of it, in any case and with `-`, `_`, a space or nothing between
/// its words.
pub(super) fn is_named(term: &str, asked: &str) -> bool {
    let plain = |name: &str| name.replace(['-', '_', ' '], "").to_ascii_lowercase();
    let asked = plain(asked);
    plain(term) == asked || ALIASES.iter().any(|(alias, of)| *of == term && plain(alias) == asked)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::explain::find;

    #[test]
    fn explain_finds_glossary_terms() {
        for (asked, name) in
            [("Peer", "peer"), ("cluster port", "cluster-port"), ("%up0", "%up0"), ("hub", "hub")]
        {
            let found = find(asked).unwrap();
            assert_eq!((found[0].name.as_str(), found[0].sort), (name, Category::Term));
        }
    }

    #[test]
    fn explain_knows_the_concepts() {
        for asked in
            ["vlan", "bridge", "trunk", "gateway bridge", "vlanLink", "access-port", "cluster"]
        {
            assert!(find(asked).unwrap().iter().any(|it| it.sort == Category::Term), "{asked}");
        }
    }

    #[test]
    fn mtu_leads_to_the_node_file() {
        assert!(find("mtu").unwrap()[0].meaning.contains("node file"));
    }

    #[test]
    fn every_alias_finds_its_term() {
        for (alias, term) in ALIASES {
            assert!(find(alias).unwrap().iter().any(|topic| topic.name == *term), "{alias}");
        }
    }

    #[test]
    fn table_cell_becomes_a_plain_sentence() {
        assert_eq!(to_sentence("a [b c](d.md#e), [f](g) (*h*)"), "A b c, f (h).");
    }
}
