//! Tests of alternative spellings in node files, and of the errors for large or hostile ones.

use std::fmt::Write as _;

use bridge_model::text::needs_escape;

use super::{NodeFile, errors, good};

#[test]
fn alternative_spellings_parse_like_canonical_ones() {
    let nic = |rest: &str| format!("[interfaces.a]\nkind = 'pci'\n{rest}");
    let socket = |rest: &str| format!("[interfaces.a]\nsocket = '/v'\n{rest}");
    for (clean, typed) in [
        ("memory = '2GiB'".to_owned(), "memory = '2G'".to_owned()),
        ("memory = '1536MiB'".to_owned(), "memory = '1.5GiB'".to_owned()),
        (String::new(), "memory = 'Auto'\ncores = 'AUTO'".to_owned()),
        ("cores = '2,4-7'".to_owned(), "cores = [2, '4-7']".to_owned()),
        ("cores = '2,4-7'".to_owned(), "cores = '2 4-7'".to_owned()),
        (
            "name = 'a'\nstations = 9".to_owned(),
            "\u{feff}name = 'a'\r\nstations = '9'\r\n".to_owned(),
        ),
        (nic("mac = 'aa:bb:cc:dd:ee:00'"), nic("mac = 'AA-BB-CC-DD-EE-00'")),
        (nic("mac = 'aa:bb:cc:dd:ee:00'"), nic("mac = 'aabb.ccdd.ee00'")),
        (
            socket("kind = 'vhost-user'\nrole = 'client'"),
            socket("kind = 'VHOST_USER'\nrole = 'Client'"),
        ),
    ] {
        assert_eq!(good(&typed), good(&clean), "{typed}");
    }
}

#[test]
fn unquoted_dotted_interface_name_suggests_quotes() {
    let dotted = "[interfaces.eth1.100]\nkind = 'tap'\n";
    for text in [dotted.to_owned(), format!("[interfaces.eth1]\nkind = 'tap'\n{dotted}")] {
        let errors = errors(&text);
        let helps: Vec<_> = errors.iter().map(|error| error.help.as_str()).collect();
        assert_eq!(helps, ["put a name with a dot in quotes: [interfaces.\"eth1.100\"]"]);
    }
    assert_eq!(good("[interfaces.\"eth1.100\"]\nkind = 'tap'").interfaces.len(), 1);
}

#[test]
fn node_file_errors_are_size_limited_and_escape_control_characters() {
    let mut keys = String::new();
    (0..4094).for_each(|key| write!(keys, "k{key} = 1, ").unwrap());
    let huge = "x".repeat(100_000);
    for (text, expected) in [
        (format!("control = {{ {keys} last = 1 }}"), "(and 4075 more that are not listed)"),
        (format!("name = '{huge}'\n{huge} = 1"), "... (100000 bytes)"),
        ("#".repeat(NodeFile::MAX_BYTES + 1), "at most 1024 KiB"),
        (format!("a = {}", "[".repeat(100_000)), "nested more than 80 deep"),
        (format!("name = 'a'\n{}a = 1", "a.".repeat(800)), ":2:1: values are nested"),
        ("\"k\\u001b[31m\\n\" = 1 # \u{202e}".to_owned(), r"k\u{1b}[31m\n"),
    ] {
        let shown = errors(&text).to_string();
        assert!(shown.len() < 16 << 10 && shown.contains(expected), "{expected}: {shown}");
        assert!(!shown.replace('\n', "").contains(needs_escape), "{shown:?}");
    }
}
