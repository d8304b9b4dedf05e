mod interfaces;
mod spellings;
mod vhost;

use proptest::prelude::*;

use super::*;

#[track_caller]
fn good(text: &str) -> NodeFile {
    NodeFile::parse("sluice.toml", text).unwrap_or_else(|errors| panic!("{errors}"))
}

#[track_caller]
fn errors(text: &str) -> NodeErrors {
    match NodeFile::parse("sluice.toml", text) {
        Err(errors) => errors,
        Ok(file) => panic!("accepted: {file:?}"),
    }
}

/// Asserts that parsing fails with `expected`: one `line:column message; help` per error.
#[track_caller]
fn refused(text: &str, expected: &[&str]) {
    let errors = errors(text);
    let found: Vec<String> = errors
        .iter()
        .map(|e| format!("{}:{} {}; {}", e.line, e.column, e.message, e.help))
        .collect();
    assert_eq!(found, expected);
}

#[track_caller]
fn kind(section: &str) -> Kind {
    let file = good(&format!("[interfaces.p1]\n{section}"));
    file.interfaces.into_iter().next().unwrap().kind
}

#[test]
fn empty_node_file_yields_defaults() {
    let expected = NodeFile {
        source: "sluice.toml".to_owned(),
        name: None,
        cores: Cores::Auto,
        workers: None,
        idle_sleep: None,
        memory: Memory::Auto,
        announce_rate: 10_000,
        stations: 25_000_000,
        site: "/etc/sluice/site.yaml".into(),
        state: "/var/lib/sluice".into(),
        control_socket: "/run/sluice/sluiced.sock".into(),
        control_group: None,
        cluster: None,
        api: None,
        frr_run_dir: "/run/frr".into(),
        metrics: None,
        ovsdb: vec![OvsdbRemote::Unix("/run/vtep/db.sock".into())],
        allow: Allow::default(),
        interfaces: Vec::new(),
    };
    assert_eq!(good(""), expected);
}

#[test]
fn cluster_and_api_addresses_are_parsed() {
    let file =
        good("[cluster]\nlisten = \"10.0.0.1:7400\"\n[api]\nlisten = \"[2001:db8::1]:7443\"\n");
    let cluster = file.cluster.unwrap();
    assert_eq!(cluster.listen, ["10.0.0.1:7400".parse().unwrap()]);
    assert_eq!(cluster.advertise, ["10.0.0.1:7400"]);
    assert_eq!(file.api, Some("[2001:db8::1]:7443".parse().unwrap()));

    let file = good("[cluster]\nlisten = \"0.0.0.0:7400\"\nadvertise = \"gw-a.example:7400\"\n");
    assert_eq!(file.cluster.unwrap().advertise, ["gw-a.example:7400"]);
}

#[test]
fn cluster_address_list_needs_one_to_four_distinct_entries() {
    let file = good("cluster.listen = ['10.0.0.1:7400', '[fd00::1]:7400']");
    assert_eq!(file.cluster.unwrap().advertise, ["10.0.0.1:7400", "[fd00::1]:7400"]);
    let advertising = |list| format!("[cluster]\nlisten = '[::]:1'\nadvertise = [{list}]");
    good(&advertising("'a:1', 'b:1', 'c:1', 'd:1'"));
    refused(
        &advertising("'a:1', 'b:1', 'c:1', 'd:1', 'e:1'"),
        &["3:13 cluster.advertise has 5 addresses; list 1 to 4"],
    );
    refused("cluster.listen = []", &["1:18 cluster.listen has 0 addresses; list 1 to 4"]);
    let help = "write what other members connect to, such as \"gw-a.example.net:7400\"";
    refused(
        &advertising("'a:1', 'a:1'"),
        &[&format!("3:21 cluster.advertise: \"a:1\" is listed twice; {help}")],
    );
}

#[test]
fn unusable_cluster_address_is_rejected_with_location() {
    let listen = "write an address and port of this host, such as \"10.0.0.1:7400\"";
    let advertise = "write what other members connect to, such as \"gw-a.example.net:7400\"";
    refused("[cluster]\n", &[&format!("1:2 cluster.listen is missing; {listen}")]);
    refused(
        "[cluster]\nlisten = \"gw-a\"\n",
        &[&format!("2:10 cluster.listen: \"gw-a\" is not an address and port; {listen}")],
    );
    refused(
        "[cluster]\nlisten = \"10.0.0.1:0\"\n",
        &[&format!("2:10 cluster.listen: \"10.0.0.1:0\" is not an address and port; {listen}")],
    );
    refused(
        "[cluster]\nlisten = \"[::]:7400\"\n",
        &[&format!(
            "1:2 cluster.listen: other members cannot connect to ::; listen at one address, or add advertise: {advertise}"
        )],
    );
    refused(
        "[cluster]\nlisten = \"[::]:7400\"\nadvertise = \"gw-a\"\n",
        &[&format!("3:13 cluster.advertise: \"gw-a\" is not host:port; {advertise}")],
    );
}

#[test]
fn ovsdb_remote_is_a_list_of_unix_tcp_or_tls_sockets() {
    let (file, at) = (|remote| format!("ovsdb.remote = '{remote}'"), "[::1]:1".parse().unwrap());
    let both = [OvsdbRemote::Unix("/a,b".into()), OvsdbRemote::Tcp(at)];
    assert_eq!(good(&file("unix:/a,b, tcp:[::1]:1")).ovsdb, both);
    let tls =
        "ovsdb = {remote = 'ssl:[::1]:1', private_key = '/k', certificate = '/c', ca_cert = '/a'}";
    assert_eq!(good(tls).ovsdb, [OvsdbRemote::Ssl(at, ["/k", "/c", "/a"].map(Into::into))]);
    for (remote, fault) in [
        ("unix:a", "has no absolute path"),
        ("tcp:10.0.0.1:0", "needs a numeric IP address and a port"),
        ("tcp:localhost:6640", "needs a numeric IP address and a port"),
        ("udp:10.0.0.1:6640", "is not unix:, tcp: or ssl:"),
    ] {
        let help = r#"write "unix:/run/vtep/db.sock", "tcp:10.0.0.1:6640" or "ssl:10.0.0.1:6640""#;
        refused(&file(remote), &[&format!("1:16 ovsdb.remote: \"{remote}\" {fault}; {help}")]);
    }
}

#[test]
fn ovsdb_tls_remote_names_only_the_keys_that_are_missing() {
    refused(
        "[ovsdb]\nremote = 'ssl:10.0.0.1:6640'\nprivate_key = 'k.pem'",
        &[
            "2:10 ovsdb.remote: ssl: needs certificate, ca_cert; add each to [ovsdb], with the absolute path of a PEM file",
            "3:15 ovsdb.private_key: \"k.pem\" is not an absolute path; write an absolute path such as \"/etc/sluice/private_key.pem\"",
        ],
    );
}

#[test]
fn metrics_listener_may_not_overlap_api_listener() {
    let file = good("metrics.listen = '127.0.0.1:7443'\napi.listen = '10.0.0.1:7443'");
    assert_eq!(file.metrics, Some("127.0.0.1:7443".parse().unwrap()));
    refused(
        "[metrics]\nlisten = '0.0.0.0:7443'\n[api]\nlisten = '10.0.0.1:7443'",
        &["1:2 metrics.listen: api.listen has port 7443 too; give the metrics a port of their own"],
    );
}

#[test]
fn every_top_level_key_is_read() {
    let file = good(
        "name = \"gw-a\"\ncores = \"2,4-7\"\nmemory = \"512MiB\"\nsite = \"/s.yaml\"\n\
         state = \"/s\"\n[control]\nsocket = \"/c.sock\"\ngroup = \"ops\"\n",
    );
    assert_eq!(file.name.unwrap().as_str(), "gw-a");
    assert_eq!(file.cores, Cores::List("2,4-7".parse().unwrap()));
    assert_eq!(file.memory, Memory::Amount(ByteSize::mib(512)));
    assert_eq!((file.site, file.state), ("/s.yaml".into(), "/s".into()));
    assert_eq!(file.control_socket, PathBuf::from("/c.sock"));
    assert_eq!(file.control_group.as_deref(), Some("ops"));
}

#[test]
fn error_shows_source_line_location_and_help() {
    let text = "name = \"gw-a\"\ncorse = \"2,4-7\"\n";
    assert_eq!(
        errors(text).to_string(),
        "sluice.toml:2:1: unknown key \"corse\"\n\
         2 | corse = \"2,4-7\"\n\
         \u{20} | ^^^^^\n\
         \u{20} = help: did you mean \"cores\"?"
    );
}

#[test]
fn all_errors_are_reported_in_file_order() {
    refused(
        "memory = \"512\"\n[interfaces.a]\nkind = \"tpa\"\n[interfaces.b]\nmtu = 9\nkind = \"null\"",
        &[
            "1:10 memory: \"512\" has no unit: write \"512MiB\" or \"512GiB\"; write \"auto\", or an amount such as \"512MiB\"",
            "3:8 interfaces.a: unknown kind \"tpa\"; did you mean \"tap\"?",
            "5:7 interfaces.b.mtu: 9 is out of range; write a whole number from 68 to 9600",
        ],
    );
}

const LIST: &str = "write \"auto\", or the CPUs that workers run on as a list such as \"2,4-7\"";

#[test]
fn invalid_cores_setting_is_refused() {
    for (value, message) in [
        ("\"0xf0\"", "\"0xf0\" is a mask: expected a list of CPU numbers such as \"2,4-7\""),
        ("\"-l 2\"", "\"-l 2\" is not a CPU number or a range: expected a list such as \"2,4-7\""),
        ("\"\"", "the list is empty: expected CPU numbers such as \"2,4-7\""),
        ("\"all\"", "\"all\" is not a CPU number or a range: expected a list such as \"2,4-7\""),
        ("\"4-2\"", "4-2 is an empty range: write the smaller number first"),
        ("\"2,2\"", "CPU 2 is named twice"),
        ("4", "is 4 a CPU or a number of CPUs? Write a list of CPUs in quotes"),
        ("[2, 2]", "CPU 2 is named twice"),
        ("true", "expected text, found true or false"),
    ] {
        refused(&format!("cores = {value}"), &[&format!("1:9 cores: {message}; {LIST}")]);
    }
}

#[test]
fn announce_rate_is_read() {
    assert_eq!(good("announce_rate = 500").announce_rate, 500);
}

#[test]
fn idle_sleep_is_auto_or_short_duration() {
    assert_eq!(good("idle_sleep = 'Auto'").idle_sleep, None);
    assert_eq!(good("idle_sleep = '0.5 ms'").idle_sleep, Some(Duration::from_micros(500)));
    refused(
        "idle_sleep = '1s'",
        &[r#"1:14 idle_sleep: "1s" is out of range; write "auto", or a time from "10us" to "2ms""#],
    );
}

#[test]
fn mac_table_capacity_is_range_checked() {
    assert_eq!(good("stations = 100_000_000").stations, 100_000_000);
    refused(
        "stations = 0",
        &["1:12 stations: 0 is out of range; write a whole number from 1 to 1000000000"],
    );
}

#[test]
fn invalid_memory_setting_is_refused() {
    const HELP: &str = "write \"auto\", or an amount such as \"512MiB\"";
    for (value, message) in [
        ("\"512\"", "\"512\" has no unit: write \"512MiB\" or \"512GiB\""),
        ("\"512MHz\"", "\"MHz\" is not a unit of memory: expected KiB, MiB, GiB or TiB"),
        (
            "\"lots\"",
            "\"lots\" is not an amount of memory: expected a number and a unit, such as \"512MiB\" or \"1.5GiB\"",
        ),
        ("512", "expected text, found a whole number"),
    ] {
        refused(&format!("memory = {value}"), &[&format!("1:10 memory: {message}; {HELP}")]);
    }
}

#[test]
fn invalid_names_and_paths_in_node_file_are_refused() {
    let name = "write 1 to 63 letters, digits, '-', '_' or '.', starting with a letter or digit";
    refused("name = \"gw a\"", &[&format!("1:8 name: \"gw a\" is not a name; {name}")]);
    refused(
        "[interfaces.\"-x\"]\nkind = \"null\"",
        &[&format!("1:13 interfaces: \"-x\" is not a name; {name}")],
    );
    refused(
        "site = \"site.yaml\"",
        &[
            "1:8 site: \"site.yaml\" is not an absolute path; write an absolute path such as \"/etc/sluice/site.yaml\"",
        ],
    );
    refused(
        "state = \"/a,b\"",
        &[
            "1:9 state: \"/a,b\" contains ',', which no path here may contain; write an absolute path such as \"/var/lib/sluice\"",
        ],
    );
    let long = format!("/{}", "x".repeat(107));
    refused(
        &format!("[control]\nsocket = \"{long}\""),
        &[
            "2:10 control.socket: the path has 108 characters, and a socket path has at most 107; choose a shorter folder, such as /run/sluice",
        ],
    );
}

#[test]
fn unknown_key_is_rejected_with_suggestion() {
    refused(
        "[control]\nsock = \"/a\"",
        &["2:1 unknown key \"control.sock\"; did you mean \"socket\"?"],
    );
    refused(
        "[cluster]\nlistn = \"10.0.0.1:7400\"",
        &[
            "1:2 cluster.listen is missing; write an address and port of this host, such as \"10.0.0.1:7400\"",
            "2:1 unknown key \"cluster.listn\"; did you mean \"listen\"?",
        ],
    );
    refused("[interface.a]", &["1:2 unknown key \"interface\"; did you mean \"interfaces\"?"]);
    refused(
        "eal_flags = \"-l 1\"",
        &[
            "1:1 unknown key \"eal_flags\"; known here: allow, announce_rate, api, cluster, control, cores, evpn, idle_sleep, interfaces, memory, metrics, name, ovsdb, site, state, stations, workers",
        ],
    );
    refused(
        "[interfaces.a]\nkind = \"null\"\ninterface = \"eth1\"",
        &["3:1 unknown key \"interfaces.a.interface\"; known here: kind, mtu"],
    );
    refused(
        "[interfaces.a]\nkind = \"tap\"\nmut = 9000",
        &["3:1 unknown key \"interfaces.a.mut\"; did you mean \"mtu\"?"],
    );
}

#[test]
fn top_level_key_appended_below_a_section_is_told_where_it_belongs() {
    refused(
        "[interfaces.a]\nkind = \"null\"\n\nworkers = 2",
        &[
            "4:1 unknown key \"interfaces.a.workers\"; move it above the first section, or write a key that is known here: kind, mtu",
        ],
    );
}

#[test]
fn unquoted_string_error_suggests_quotes() {
    for value in ["tap", "null", "af_packet", "0000:3b:00.0", "1-3", "1,3", "64MiB", "gw ä"] {
        let expected = format!("1:7 the quotes around this value are missing; write \"{value}\"");
        refused(&format!("key = {value}  # why\r\n"), &[&expected]);
    }
    refused(
        "a = { b = 1, kind = tap }",
        &["1:21 the quotes around this value are missing; write \"tap\""],
    );
    for other in ["key = \"a = b", "key =", "key = 09000", "key = True", "a = 1\na = 2"] {
        assert!(!errors(other).to_string().contains("quotes around"), "{other}");
    }
}

#[test]
fn code_fence_is_named() {
    assert!(errors("```toml\nname = \"a\"\n```\n").to_string().contains("code fence of Markdown"));
}

#[test]
fn no_break_space_is_named() {
    for text in ["name =\u{a0}\"a\"", "name\u{a0}= \"a\"", "\u{a0}name = \"a\""] {
        assert!(errors(text).to_string().contains("no-break space"), "{text}");
    }
    assert!(!errors("name = \"a\u{a0}\" b").to_string().contains("no-break space"));
}

#[test]
fn toml_syntax_error_reports_its_line() {
    let errors = errors("name = \"gw-a\"\ncores = \n");
    let error = errors.iter().next().unwrap();
    assert_eq!((error.line, errors.iter().count()), (2, 1));
    let twice = self::errors("name = \"a\"\nname = \"b\"\n");
    assert_eq!(twice.iter().next().unwrap().line, 2);
}

proptest! {
    #[test]
    fn node_file_parser_never_panics_on_arbitrary_text(text in "\\PC{0,200}") {
        let _ = NodeFile::parse("sluice.toml", &text).map_err(|errors| errors.to_string());
    }

    #[test]
    fn node_file_parser_never_panics_on_corrupted_file(at in 0usize..200, junk in "\\PC{0,3}") {
        let mut text = "name = \"gw-a\"\ncores = \"2,4-7\"\nmemory = \"512MiB\"\n[control]\nsocket = \"/c\"\n\
            [interfaces.a]\nkind = \"memif\"\nsocket = \"/m\"\nid = 3\nmtu = 9000\n".to_owned();
        let at = at.min(text.len());
        text.insert_str(at, &junk);
        let _ = NodeFile::parse("sluice.toml", &text).map_err(|errors| errors.to_string());
    }
}
