use super::*;

const WRITTEN: &str = "\
# Rack 4
hosts:
  - name: gw-a
bridges:
  - name: web
    vni: 5001
  - name: db
    vni: 5002
    admin: down
  - name: mail
  - name: spare
";

fn parse(text: &str) -> Option<Topology> {
    site::parse("test", text).ok()
}

fn check(text: &str, last_document: Option<&str>, tolerance: Tolerance) -> Result<(), Truncation> {
    let site = parse(WRITTEN).unwrap();
    Baseline { site: &site, last_document, tolerance }.check(text, parse(text).as_ref())
}

fn first_lines(text: &str, count: usize) -> String {
    text.split_inclusive('\n').take(count).collect()
}

#[test]
fn empty_document_is_refused_unless_site_is_empty() {
    let empty = ["", "\n \r\n", "\u{feff}", "\0\0\0\0"].map(|text| (text, Truncation::Empty));
    let comments = ["# later\n", "---\n# a\n...\n", "%YAML 1.2\n--- # a\n", "null\n", "--- ~"];
    let comments = comments.map(|text| (text, Truncation::OnlyComments));
    for (text, expected) in empty.into_iter().chain(comments) {
        assert_eq!(check(text, None, Tolerance::HalfOfSite), Err(expected), "{text:?}");
        let site = Topology::default();
        let baseline =
            Baseline { site: &site, last_document: None, tolerance: Tolerance::OneObject };
        assert_eq!(baseline.check(text, Some(&site)), Ok(()), "{text:?}");
    }
}

#[test]
fn comment_ends_at_lf_crlf_or_cr() {
    for end in ["\n", "\r\n", "\r"] {
        let text = ["# the site", "bridges: [{name: web}]", ""].join(end);
        assert_eq!(parse(&text).map(|site| site.bridges.len()), Some(1), "{text:?}");
        assert_eq!(Truncation::of(&text), None, "{text:?}");
    }
}

#[test]
fn explicitly_empty_site_is_accepted() {
    let exported = export(&Topology::default());
    for text in ["{}", "# none\n{}\n", "bridges: []\n", "bridges:\n# end of site\n", &exported] {
        assert_eq!(parse(text), Some(Topology::default()), "{text:?}");
        assert_eq!(check(text, Some(WRITTEN), Tolerance::OneObject), Ok(()), "{text:?}");
    }
}

#[test]
fn export_truncated_at_any_byte_is_refused() {
    let exported = export(&parse(WRITTEN).unwrap());
    for end in 0..exported.trim_end().len() {
        let text = &exported[..end];
        assert!(check(text, None, Tolerance::HalfOfSite).is_err(), "{text:?}");
    }
    let two = format!("{exported}---\n{}", first_lines(&exported, 3));
    assert_eq!(Truncation::of(&two), Some(Truncation::NoEndMarker));
}

#[test]
fn an_export_can_be_edited_and_appended_to() {
    let exported = export(&parse(WRITTEN).unwrap());
    let edits = [
        exported.trim_end().to_owned(),
        exported.replace('\n', "\r\n"),
        format!("{exported}  - {{name: more}}\n"),
        format!("{}{END_MARKER}\n", first_lines(&exported, 3)),
        site::to_yaml(&parse(WRITTEN).unwrap()),
    ];
    for text in edits {
        assert!(parse(&text).is_some(), "{text:?}");
        assert_eq!(check(&text, Some(&exported), Tolerance::OneObject), Ok(()), "{text:?}");
    }
}

#[test]
fn trailing_empty_key_is_refused_only_if_objects_are_lost() {
    let cut = "hosts: [{name: gw-a}]\nbridges:  # tenants\n\n";
    assert_eq!(check(cut, None, Tolerance::HalfOfSite), Err(Truncation::NoLastValue { line: 2 }));
    let placeholder = format!("{WRITTEN}  - name: more\ntunnels:\n");
    assert_eq!(check(&placeholder, None, Tolerance::OneObject), Ok(()));
}

#[test]
fn truncated_last_document_is_refused_if_it_loses_too_many_objects() {
    let accepted = |tolerance| -> Vec<usize> {
        let is_accepted =
            |lines: &usize| check(&first_lines(WRITTEN, *lines), Some(WRITTEN), tolerance).is_ok();
        (0..=11).filter(is_accepted).collect()
    };
    assert_eq!(accepted(Tolerance::OneObject), [10, 11]);
    assert_eq!(accepted(Tolerance::HalfOfSite), [9, 10, 11]);

    let within_line = WRITTEN.strip_suffix("re\n").unwrap();
    let found = check(within_line, Some(WRITTEN), Tolerance::HalfOfSite);
    assert_eq!(found, Err(Truncation::Prefix { line: 11 }));
    let meant = format!("{}{END_MARKER}\n", first_lines(WRITTEN, 3));
    assert_eq!(check(&meant, Some(WRITTEN), Tolerance::OneObject), Ok(()));
}

#[test]
fn truncated_export_without_header_is_detected() {
    let copy = format!("# A heading\n{}", site::to_yaml(&parse(WRITTEN).unwrap()));
    let found = check(&first_lines(&copy, 5), None, Tolerance::OneObject);
    assert_eq!(found, Err(Truncation::Prefix { line: 5 }));
}

#[test]
fn hash_inside_value_is_not_a_comment() {
    let text = "# one\na: {b: \"x \\\" #no\", c: 'it''s #no', d: e#no} # two \nf: Bob's # three\n";
    assert_eq!(comments(text).collect::<Vec<_>>(), ["# one", "# two", "# three"]);
}
