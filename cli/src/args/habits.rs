//! Translates the commands that a network engineer knows from switches, before the command line is parsed.
//!
//! In a pattern, the capitals of a word are its shortest abbreviation, and `|` separates synonyms.

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::CommandFactory as _;

use super::Arguments;
use crate::kind::{self, Kind};

/// A switch's command, and its equivalent.
struct Habit {
    pattern: &'static str,
    command: &'static str,
    /// Patterns of the words that may follow, each with its replacement. An empty replacement drops the word, and one
    /// that ends in `=` takes the next word as its value.
    keywords: &'static [(&'static str, &'static str)],
}

const fn habit(
    pattern: &'static str,
    command: &'static str,
    keywords: &'static [(&'static str, &'static str)],
) -> Habit {
    Habit { pattern, command, keywords }
}

const MAC_TABLE: &str = "MAC-address-table|MACS|FDB|ETHERNET-switching";
const MAC_FILTERS: &[(&str, &str)] = &[
    ("ADdress-table|Table|SHOW|LIST", ""),
    ("Vlan|VLAN-ID", "--vid="),
    ("Interface|Port", "--port="),
    ("Dynamic", "--learned"),
    ("Static", "--static"),
];
const BRIEF: &[(&str, &str)] = &[("BRief|SUMmary|STatus|TERse", ""), ("DETail", "-o wide")];

/// The commands that follow `show`. The first match counts.
const SHOW: &[Habit] = &[
    habit("VLans", "get vlans", &[("Brief|SUMmary|ID", ""), ("DETail", "-o wide")]),
    habit(MAC_TABLE, "fdb show", MAC_FILTERS),
    habit("BRIDGE FDB|MAC-table", "fdb show", MAC_FILTERS),
    habit("INTerfaces TRunk|SWitchport", "get trunks", &[]),
    habit("INTerfaces COunters ERRors", "drops", &[]),
    habit(
        "INTerfaces|PORTs",
        "ports",
        &[("BRief|SUMmary|STatus|TERse|COunters", ""), ("DEScription|DETail", "-o wide")],
    ),
    habit("LLdp|CDP", "lldp", &[("Neighbors|NEIGHBOURs|INTerface", ""), ("Detail", "--detail")]),
    habit("RUnning-config|STARTup-config|CONFiguration", "export", &[]),
    habit("VErsion", "version", &[]),
    habit(
        "LACp|LAGs|PORT-Channel|ETHERChannel|BOND",
        "lags",
        &[("SUMmary|BRief|NEIghbor|PEER|INTerface", ""), ("DETail", "-o wide")],
    ),
    habit("NVe|VXlan VNI", "get bridges", BRIEF),
    habit("NVe|VXlan|BFD", "tunnels", &[("PEers|VTep|NEIghbors", ""), ("DETail", "-o wide")]),
    habit("LOGging|LOGS", "events", &[("LAst", "--limit=")]),
    habit("IP|IPV6 INTerface|ARP|NEIghbors", "underlay", BRIEF),
    habit("IP|IPV6 ROute", "get hosts", &[]),
    habit("ARP", "underlay", &[]),
    habit("BGP|EVPN", "fabric", &[("SUMmary|L2VPN|EVPN", "")]),
    habit("CLUSTER", "cluster status", BRIEF),
    habit("SUPPRESSION", "suppression show", &[]),
];

/// The commands that follow `clear`.
const CLEAR: &[Habit] = &[habit(
    MAC_TABLE,
    "fdb flush",
    &[("ADdress-table|Table|Dynamic|ALL", ""), ("Vlan", "--vid="), ("Interface|Port", "--port=")],
)];

/// The options with which `fdb flush` takes its scope.
const FLUSH_SCOPES: [&str; 6] =
    ["--all", "--bridge", "--gateway-bridge", "--port", "--vid", "--vlan"];
/// Commands that only read, so that `show` may stand before them.
const READERS: [&str; 7] =
    ["status", "tunnels", "underlay", "drops", "events", "history", "fabric"];
/// Words that mean the same without `show`, besides the collections of the site.
const NOUNS: [&str; 7] = ["mac", "macs", "vlan", "vlans", "arp", "log", "logs"];

/// Returns the arguments with a switch's command replaced by its equivalent, and a note that names the equivalent.
pub(crate) fn translate(mut arguments: Vec<OsString>) -> (Vec<OsString>, Option<String>) {
    // A word that is not UTF-8 is no part of a switch's command.
    let words: Option<Vec<&str>> = arguments.iter().map(|word| word.to_str()).collect();
    let translated = words.and_then(|words| {
        let command = Arguments::command();
        let start = command_position(&command, &words)?;
        Some((start, equivalent(&command, words.get(start..)?, &words)?))
    });
    let Some((start, words)) = translated else { return (arguments, None) };
    let is_known = words.first().is_some_and(|first| first != "show");
    let note = is_known.then(|| format!("note: this is `sluice {}`", words.join(" ")));
    arguments.truncate(start);
    arguments.extend(words.into_iter().map(OsString::from));
    (arguments, note)
}

/// Returns the index of the first word that is neither a global option nor its value.
fn command_position(command: &clap::Command, words: &[&str]) -> Option<usize> {
    let takes_value = |word: &str| {
        command.get_arguments().filter(|it| it.get_action().takes_values()).any(|option| {
            option.get_long().is_some_and(|long| word.strip_prefix("--") == Some(long))
                || option.get_short().is_some_and(|short| word == format!("-{short}"))
        })
    };
    let mut index = 1;
    loop {
        let word = words.get(index)?;
        if !word.starts_with('-') {
            return Some(index);
        }
        index += 1 + usize::from(takes_value(word));
    }
}

/// Translates `words`, the end of the command line `line`.
fn equivalent(command: &clap::Command, words: &[&str], line: &[&str]) -> Option<Vec<String>> {
    let is_collection = |word: &str| Kind::ALL.iter().any(|kind| kind.collection() == word);
    match words {
        [verb, rest @ ..] if is_match("SHow|DISPlay", verb) => Some(show(rest, line)),
        ["clear", rest @ ..] => {
            let mut flush = CLEAR.iter().find_map(|habit| habit.translate(rest, line))?;
            let is_scope = |word: &String| FLUSH_SCOPES.iter().any(|name| word.starts_with(name));
            if !flush.iter().any(is_scope) {
                flush.push("--all".to_owned());
            }
            Some(flush)
        }
        // `add` would otherwise pass for an abbreviation of `address-table`.
        ["mac", "add" | "del" | "flush" | "history", ..] => Some(prefixed("fdb", words.get(1..)?)),
        [noun, ..] if NOUNS.contains(noun) || is_collection(noun) => {
            command.find_subcommand(noun).is_none().then(|| show(words, line))
        }
        _ => None,
    }
}

/// Translates the words after `show`. Unknown ones are left to the command `show`, which lists the known ones.
fn show(words: &[&str], line: &[&str]) -> Vec<String> {
    if let Some(translated) = SHOW.iter().find_map(|habit| habit.translate(words, line)) {
        return translated;
    }
    let is_kind = |word: &str| kind::parse(word.split('/').next().unwrap_or(word)).is_ok();
    match words {
        [first, rest @ ..] if READERS.contains(first) => prefixed(first, rest),
        [first, ..] if is_kind(first) => prefixed("get", words),
        _ => prefixed("show", words),
    }
}

fn prefixed(first: &str, rest: &[&str]) -> Vec<String> {
    std::iter::once(first).chain(rest.iter().copied()).map(str::to_owned).collect()
}

impl Habit {
    fn translate(&self, words: &[&str], line: &[&str]) -> Option<Vec<String>> {
        let mut words = words.iter().copied();
        for pattern in self.pattern.split(' ') {
            words.next().filter(|word| is_match(pattern, word))?;
        }
        let mut translated: Vec<String> = self.command.split(' ').map(str::to_owned).collect();
        let mut is_value = false;
        while let Some(word) = words.next() {
            let keyword = self.keywords.iter().find(|(pattern, _)| is_match(pattern, word));
            match keyword.filter(|_| !is_value).map(|(_, replacement)| *replacement) {
                // The user's own option wins.
                Some(option) if has_option(line, option) => {
                    if option.ends_with('=') {
                        words.next();
                    }
                }
                Some(option) if option.ends_with('=') => {
                    translated.push(format!("{option}{}", words.next().unwrap_or_default()));
                }
                Some(options) => translated.extend(options.split_whitespace().map(str::to_owned)),
                None => translated.push(word.to_owned()),
            }
            is_value = word.starts_with('-') && !word.contains('=');
        }
        Some(translated)
    }
}

/// Whether the command line has the option that `replacement` sets, in any spelling.
fn has_option(line: &[&str], replacement: &str) -> bool {
    fn name(word: &str) -> Option<&str> {
        let long = if word.starts_with("-o") { "output" } else { word.strip_prefix("--")? };
        long.split('=').next().map(|name| if name == "vlan" { "vid" } else { name })
    }
    name(replacement).is_some_and(|wanted| line.iter().any(|word| name(word) == Some(wanted)))
}

/// Whether `word` is one of the pattern's synonyms, or a long enough abbreviation of one.
fn is_match(pattern: &str, word: &str) -> bool {
    pattern.split('|').any(|full| {
        let is_long_enough = full.rfind(char::is_uppercase).is_none_or(|last| word.len() > last);
        is_long_enough && full.get(..word.len()).is_some_and(|it| it.eq_ignore_ascii_case(word))
    })
}

/// Lists the `show` commands with their equivalents.
pub(crate) fn overview() -> String {
    let mut text = String::new();
    for Habit { pattern, command, .. } in SHOW {
        let words = pattern.split(' ').filter_map(|synonyms| synonyms.split('|').next());
        let typed = words.collect::<Vec<_>>().join(" ").to_ascii_lowercase();
        _ = write!(text, "\n  show {typed:<28} sluice {command}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(line: &str) -> Vec<OsString> {
        translate(format!("sluice {line}").split(' ').map(OsString::from).collect()).0
    }

    fn text(words: &[OsString]) -> String {
        words[1..].iter().map(|word| word.to_str().unwrap()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn switch_commands_become_commands_that_parse() {
        for (typed, expected) in [
            ("show vlan", "get vlans"),
            ("sh vl br", "get vlans"),
            ("-o json --timeout 1s SHOW VLAN id 10", "-o json --timeout 1s get vlans 10"),
            ("vlans 10-20 -o wide", "get vlans 10-20 -o wide"),
            ("mac", "fdb show"),
            ("sh mac add dyn vlan 10", "fdb show --learned --vid=10"),
            ("show mac-address-table address 5254.0000.0001", "fdb show 5254.0000.0001"),
            ("show mac address-table interface static", "fdb show --port=static"),
            ("show mac --bridge d", "fdb show --bridge d"),
            ("mac history 5254.0000.0001", "fdb history 5254.0000.0001"),
            ("sh int status", "ports"),
            ("show interfaces trunk0 counters", "ports trunk0"),
            ("show interfaces trunk", "get trunks"),
            ("show int counters errors", "drops"),
            ("show lldp neighbors detail", "lldp --detail"),
            ("show interfaces description", "ports -o wide"),
            ("show interfaces description -o json", "ports -o json"),
            ("--output=json show vlan detail", "--output=json get vlans"),
            ("show logging last 5 --limit 9", "events --limit 9"),
            ("show lldp detail --detail", "lldp --detail"),
            ("sh run", "export"),
            ("sh ver", "version"),
            ("show lacp neighbor", "lags"),
            ("show port-channel summary", "lags"),
            ("show etherchannel sum", "lags"),
            ("show nve peers", "tunnels"),
            ("show nve vni", "get bridges"),
            ("show logging last 5", "events --limit=5"),
            ("sh ip int br", "underlay"),
            ("show bgp l2vpn evpn summary", "fabric"),
            ("show status --all-hosts", "status --all-hosts"),
            ("show bridge web", "get bridge web"),
            ("trunks", "get trunks"),
            ("clear fdb", "fdb flush --all"),
            ("clear mac address-table dynamic vlan 10", "fdb flush --vid=10"),
            ("clear fdb --bridge web", "fdb flush --bridge web"),
        ] {
            let words = translated(typed);

            assert_eq!(text(&words), expected);
            assert!(crate::args::parse(words).is_ok(), "{expected}");
        }
    }

    #[test]
    fn own_commands_stay_and_show_starts_no_change() {
        for line in ["lags", "tunnels", "clear counters", "get show", "show drain gw-a", "s vlan"] {
            assert_eq!(text(&translated(line)), line);
        }
        let one_mac = translated("clear mac address-table address 5254.0000.0001");
        assert!(crate::args::parse(one_mac).is_err(), "it must not flush every entry");
    }

    #[test]
    fn every_listed_command_leads_to_its_equivalent() {
        for line in overview().lines().skip(1) {
            let (typed, expected) = line.split_once(" sluice ").unwrap();
            let words = translated(typed.trim());

            assert_eq!(text(&words), expected);
            assert!(crate::args::parse(words).is_ok(), "{expected}");
        }
    }
}
