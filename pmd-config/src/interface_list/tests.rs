use std::assert_matches;

use super::*;
use crate::node::MAX_ETHDEVS;

/// Builds definitions from words: `name:socket` for a VM, and `name` for a null interface.
fn defined(words: &str) -> Vec<Definition> {
    let section = |word: &str| match word.split_once(':') {
        Some((name, at)) => format!("[interfaces.{name}]\nkind = 'vhost-user'\nsocket = '/{at}'\n"),
        None => format!("[interfaces.{word}]\nkind = 'null'\n"),
    };
    Definition::parse_all("test", &words.split_whitespace().map(section).collect::<String>())
        .unwrap()
}

fn interface_list(node: &str, added: &str) -> InterfaceList {
    let added = InterfaceList::default().add(&defined(added), Existing::Keep).unwrap();
    added.with_node_file(&defined(node))
}

/// The interfaces in use, with `+` before the added ones.
fn in_use(list: &InterfaceList) -> String {
    let word = |(source, one): (Source, &Definition)| {
        let socket = one.settings.get("socket").map_or(String::new(), |at| at.replace('/', ":"));
        format!("{}{}{socket}", if source == Source::Api { "+" } else { "" }, one.name())
    };
    list.in_use().map(word).collect::<Vec<_>>().join(" ")
}

fn names(words: &str) -> BTreeSet<ObjectName> {
    words.split_whitespace().map(|word| word.parse().unwrap()).collect()
}

fn many(prefix: &str, count: usize) -> String {
    (0..count).map(|number| format!("{prefix}{number}")).collect::<Vec<_>>().join(" ")
}

#[test]
fn adding_identical_interface_is_a_no_op() {
    let before = interface_list("n:1", "a:2");

    let after = before.add(&defined("n:1 a:2"), Existing::Keep).unwrap();

    assert_eq!(in_use(&after), "n:1 +a:2");
    assert!(after.has_same_added(&before));
}

#[test]
fn conflicting_name_or_socket_is_rejected() {
    let before = interface_list("n:1", "a:2 b:3");
    for (wanted, existing, expected) in [
        ("n:4", Existing::Replace, "interface n is defined in the node file"),
        ("a:4", Existing::Keep, "a exists with other settings (kind=vhost-user socket=/2)"),
        ("c:1", Existing::Keep, "interface c needs the socket /1, which interface n already has"),
        ("a:3", Existing::Replace, "which interface b already has"),
    ] {
        let refusal = before.add(&defined(wanted), existing).unwrap_err().to_string();
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn two_interfaces_can_swap_their_sockets_in_one_request() {
    let after = interface_list("", "a:1 b:2").add(&defined("a:2 b:1"), Existing::Replace).unwrap();

    assert_eq!(in_use(&after), "+a:2 +b:1");
}

#[test]
fn node_file_overrides_added_interface_while_they_conflict() {
    let both = interface_list("a:8 n:2", "a:1 b:2 c:3");

    assert_eq!(in_use(&both), "a:8 n:2 +c:3");
    let why: Vec<_> = both.overridden().iter().map(|one| one.why.as_str()).collect();
    let same_socket = "interface n of the node file has the socket /2";
    assert_eq!(why, ["the node file has an interface of the same name", same_socket]);
    assert_eq!(in_use(&both.with_node_file(&[])), "+a:1 +b:2 +c:3");
}

#[test]
fn socket_of_interface_overridden_by_node_file_stays_reserved() {
    let refusal = interface_list("a:8", "a:1").add(&defined("b:1"), Existing::Keep).unwrap_err();

    assert_matches!(refusal, Refusal::Taken { .. }, "{refusal}");
}

#[test]
fn only_interfaces_added_through_api_can_be_removed() {
    let before = interface_list("n:1 a:8", "a:2 b:3");

    let after = before.remove(&names("a b unknown")).unwrap();

    assert_eq!((in_use(&after).as_str(), after.overridden()), ("n:1 a:8", &[][..]));
    assert_eq!(
        before.remove(&names("b n")).unwrap_err(),
        Refusal::InNodeFile("n".parse().unwrap())
    );
}

#[test]
fn limits_count_node_file_and_added_interfaces_together() {
    let full =
        interface_list(&many("n", MAX_ETHDEVS - 1), "").add(&defined("a"), Existing::Keep).unwrap();

    assert_matches!(full.add(&defined("b"), Existing::Keep), Err(Refusal::Limit(_)));
    let with_vm = full.add(&defined("vm:1"), Existing::Keep).unwrap();
    let crowded = with_vm.with_node_file(&defined(&many("n", MAX_ETHDEVS)));
    assert!(in_use(&crowded).ends_with(&format!("n{} +vm:1", MAX_ETHDEVS - 1)));
    assert_eq!(crowded.overridden().len(), 1);
}

#[test]
fn added_vhost_interfaces_are_capped_so_stored_list_still_parses() {
    let servers: Vec<_> = (0..rte_rs::VHOST_SLOTS / 2).map(|at| format!("vm{at}:{at}")).collect();
    let full = interface_list("", &servers.join(" "));

    assert_matches!(full.add(&defined("x:x"), Existing::Keep), Err(Refusal::Limit(_)));
    assert!(InterfaceList::default().with_stored("full", &full.stored_text()).is_ok());
}

#[test]
fn stored_interface_list_round_trips_and_truncation_is_detected() {
    let text = interface_list("a:8", "a:1 b").stored_text();
    let read = |text: &str| InterfaceList::default().with_stored("interfaces.toml", text);

    assert_eq!(in_use(&read(&text).unwrap()), "+a:1 +b");
    assert_eq!(in_use(&read(&InterfaceList::default().stored_text()).unwrap()), "");
    for len in 0..text.trim_end().len() {
        assert!(read(&text[..len]).is_err(), "{}", &text[..len]);
    }
}
