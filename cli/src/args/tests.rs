mod advice;

use std::assert_matches;

use clap::CommandFactory;

use super::objects::target;
use super::*;
use crate::kind::Kind;

#[test]
fn clap_definition_is_valid() {
    Arguments::command().debug_assert();
}

#[test]
fn every_command_and_argument_has_help() {
    fn visit(command: &clap::Command) {
        assert!(command.get_about().is_some(), "{} has no help", command.get_name());
        for argument in command.get_arguments() {
            assert!(argument.get_help().is_some(), "{} {}", command.get_name(), argument.get_id());
        }
        command.get_subcommands().for_each(visit);
    }
    visit(&Arguments::command());
}

#[test]
fn help_lists_own_options_before_global_ones() {
    let help = parse(["sluice", "fdb", "show", "-h"].map(OsString::from)).unwrap_err().to_string();
    let (own, global) = help.split_once("Global options:").unwrap();

    assert!(own.contains("--bridge") && !own.contains("--endpoints"), "{help}");
    assert!(global.contains("--endpoints") && !global.contains("--bridge"), "{help}");
}

#[test]
fn fdb_commands_accept_vlan_as_alias_of_vid() {
    for line in [
        "show",
        "add 52:54:00:00:00:01 --bridge web --port t",
        "del 52:54:00:00:00:01 --bridge web",
        "flush --gateway-bridge gw",
    ] {
        let parsed = |flag: &str| {
            let line = format!("sluice fdb {line} {flag} 10");
            format!("{:?}", Arguments::try_parse_from(line.split(' ')).unwrap().command)
        };
        assert_eq!(parsed("--vlan"), parsed("--vid"));
    }
}

#[test]
fn drain_accepts_hosts_prefix() {
    for given in ["gw-b", "hosts/gw-b"] {
        let arguments = Arguments::try_parse_from(["sluice", "drain", given]).unwrap();
        assert_matches!(arguments.command, Command::Drain(Drain { host, .. }) if host == "gw-b");
    }
}

#[test]
fn delete_accepts_resource_names_or_kind_and_names() {
    let names = |given: &[&str]| {
        let arguments = Arguments::try_parse_from([&["sluice", "delete"], given].concat()).unwrap();
        let Command::Delete(delete) = arguments.command else { panic!("another command") };
        delete.names()
    };
    let both = Ok(vec!["bridges/web".to_owned(), "bridges/db".to_owned()]);
    assert_eq!(names(&["bridge", "web", "db"]), both);
    assert_eq!(names(&["bridges/web", "br/db"]), both);
    assert_eq!(names(&["vlanlink", "gw/100"]), Ok(vec!["vlanLinks/gw/100".to_owned()]));
    for (given, expected) in [
        (&["bridges"][..], "write bridges/NAME"),
        (&["birdges/web"], "did you mean `bridges`?"),
        (&["bridges/web", "db"], "db: no such kind"),
    ] {
        let error = names(given).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

/// Splits a documented command into words, replacing placeholders such as `MAC` with sample values.
fn fill_placeholders(line: &str) -> Vec<String> {
    let word = |word: &str| match word {
        "MAC" => "52:54:00:00:00:01".to_owned(),
        "KIND" => "bridges".to_owned(),
        "KIND/NAME" => "bridges/web".to_owned(),
        "REASON" => "hairpin".to_owned(),
        "ROLE" => "viewer".to_owned(),
        "COMMAND" => "status".to_owned(),
        "REVISION" => "7".to_owned(),
        "..." | "…" => String::new(),
        other => other.to_owned(),
    };
    line.split_whitespace().map(word).filter(|word| !word.is_empty()).collect()
}

/// Returns the `sluice` commands in a page's shell blocks, each wrapped in backticks.
fn shell_commands(page: &str) -> Vec<String> {
    let blocks = page.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let lines = blocks.flat_map(str::lines).filter_map(|line| line.split(['#', '<', '>']).next());
    let commands = lines.flat_map(|line| line.split([';', '&', '|'])).map(str::trim);
    commands.filter(|text| text.starts_with("sluice ")).map(|text| format!("`{text}`")).collect()
}

#[test]
fn commands_quoted_in_docs_and_explanations_parse() {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    let pages = ["README", "docs/README", "docs/concepts", "docs/first-site", "docs/glossary"];
    let read = |page: &str| std::fs::read_to_string(format!("{root}/{page}.md")).unwrap();
    let mut texts = Vec::from(pages.map(read));
    for folder in ["setup", "operate", "integrate", "reference", "develop"] {
        for entry in std::fs::read_dir(format!("{root}/docs/{folder}")).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|extension| extension == "md") {
                texts.push(std::fs::read_to_string(path).unwrap());
            }
        }
    }
    let listed: Vec<String> = texts.iter().flat_map(|page| shell_commands(page)).collect();
    texts.extend(listed);
    for topic in crate::explain::topics() {
        texts.push(format!("{} {}", topic.meaning, topic.remedy.unwrap_or_default()));
    }
    let mut seen = 0;
    for command in texts.iter().flat_map(|text| text.split('`')) {
        let Some(line) = command.strip_prefix("sluice ").filter(|line| !line.contains('\n')) else {
            continue;
        };
        seen += 1;
        let words = ["sluice".to_owned()].into_iter().chain(fill_placeholders(line));
        if let Err(error) = Arguments::try_parse_from(words) {
            use clap::error::ErrorKind::{DisplayHelp, MissingRequiredArgument};
            // Prose may name a command, such as `sluice apply`, without its required arguments.
            let is_name = line.split_whitespace().all(|word| word.starts_with(char::is_lowercase));
            let kind = error.kind();
            let is_fine = kind == DisplayHelp || is_name && kind == MissingRequiredArgument;
            assert!(is_fine, "`sluice {line}`: {error}");
        }
    }
    assert!(seen > 40, "{seen}");
}

#[test]
fn every_alert_names_one_to_three_commands_that_exist() {
    let rules = include_str!("../../../packaging/monitoring/alerts.yml");
    let rules = rules.replace("{{ $labels.reason }}", "REASON").replace("{{ $labels.", "");
    for alert in rules.replace(" }}", "").split("- alert: ").skip(1) {
        let lines = alert.lines().map(str::trim);
        let commands: Vec<_> = lines.filter(|line| line.starts_with("sluice ")).collect();
        assert!((1..=3).contains(&commands.len()), "{alert}");
        for command in commands {
            assert_eq!(
                Arguments::try_parse_from(fill_placeholders(command)).err().map(|e| e.to_string()),
                None
            );
        }
    }
}

#[test]
fn timeouts_have_units_and_limits() {
    for (text, millis) in [("500ms", 500), ("10s", 10_000), ("2m", 120_000), ("1.5", 1_500)] {
        assert_eq!(timeout(text), Ok(Duration::from_millis(millis)), "{text}");
    }
    for text in ["", "0", "0s", "-1s", "1y", "25h", "ms", "1e999s", "1.2.3s", "inf"] {
        assert!(timeout(text).is_err(), "{text}");
    }
}

#[test]
fn target_parses_kind_with_optional_name() {
    let whole = target("vlanLinks/gw/100").unwrap();
    assert_eq!((whole.kind, whole.name.as_deref()), (Kind::VlanLink, Some("gw/100")));

    let kind = target("bridge").unwrap();
    assert_eq!((kind.kind, kind.name), (Kind::Bridge, None));

    assert!(target("bridges/").is_err());
    assert!(target("/web").is_err());
}

#[test]
fn values_accept_alternative_spellings() {
    let read = |line: &str| format!("{:?}", parse(line.split(' ').map(OsString::from)).unwrap());
    for (typed, clean) in [
        ("sluice -o JSON --timeout 1M30S status", "sluice -o json --timeout 90 status"),
        ("sluice fdb show --mac 5254.00AA.bbcc", "sluice fdb show --mac 52:54:00:aa:bb:cc"),
        ("sluice drops VLAN-UNKNOWN -o Wide", "sluice drops vlan_unknown -o wide"),
        ("sluice cluster token --join Witness", "sluice cluster token --join witness"),
    ] {
        assert_eq!(read(typed), read(clean));
    }
}

#[test]
fn error_truncates_long_argument() {
    for line in ["sluice @", "sluice get --@", "sluice get bridges -l @", "sluice status -o @"] {
        let arguments = line.replace('@', &"x".repeat(40_000));
        let error = parse(arguments.split(' ').map(OsString::from)).unwrap_err().to_string();
        assert!(error.len() < 1000 && error.contains("xx... (4000"), "{line}: {error}");
    }
}
