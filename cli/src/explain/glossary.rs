//! The manual's glossary, for words that have no topic of their own.

use std::sync::LazyLock;

use super::{Category, Topic, terms};

const PAGE: &str = include_str!("../../../docs/glossary.md");

/// The term and the meaning of each row.
static ROWS: LazyLock<Vec<(&str, String)>> = LazyLock::new(|| {
    let rows = PAGE.lines().skip_while(|line| !line.starts_with("|--")).skip(1);
    rows.filter_map(|row| {
        let mut cells = row.split('|').skip(1).map(str::trim);
        Some((cells.next()?, without_links(cells.next()?)))
    })
    .collect()
});

fn without_links(mut markdown: &str) -> String {
    let mut text = String::new();
    while let Some((before, after)) = markdown.split_once("](") {
        text.extend(before.split('['));
        markdown = after.split_once(')').map_or("", |(_, rest)| rest);
    }
    text + markdown
}

/// Looks up a term in the glossary. One row may define several terms.
pub(super) fn find(asked: &str) -> Option<Topic> {
    ROWS.iter().find_map(|(names, meaning)| {
        let mut names = names.split([',', '(']).map(|name| name.trim_matches([' ', '`', ')']));
        let name = names.find(|name| terms::is_named(name, asked))?;
        Some(Topic::new(name, Category::Term, meaning))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn explain_finds_glossary_terms() {
        for (asked, name) in
            [("Peer", "peer"), ("cluster-port", "cluster port"), ("%up0", "%up0"), ("hub", "hub")]
        {
            let found = crate::explain::find(asked).unwrap();
            assert_eq!((found[0].name.as_str(), found[0].sort), (name, Category::Term));
        }
    }

    #[test]
    fn markdown_links_are_replaced_by_their_text() {
        assert_eq!(without_links("a [b c](d.md#e), [f](g) (h)"), "a b c, f (h)");
    }
}
