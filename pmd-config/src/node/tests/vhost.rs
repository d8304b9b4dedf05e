//! The keys and the limit of vhost-user interfaces.

use std::assert_matches;
use std::fmt::Write as _;

use super::{Kind, SocketAccess, errors, good, kind, refused};

fn server(keys: &str) -> String {
    format!("kind = 'vhost-user'\nsocket = '/v'\n{keys}")
}

#[track_caller]
fn access(keys: &str) -> SocketAccess {
    match kind(&server(keys)) {
        Kind::VhostUser { access, .. } => access,
        other => panic!("{other:?}"),
    }
}

#[test]
fn socket_owner_and_group_accept_names_or_numbers() {
    let (owner, group) = (Some("libvirt-qemu".to_owned()), Some("64055".to_owned()));
    let expected = SocketAccess { owner, group, mode: None };
    assert_eq!(access("owner = 'libvirt-qemu'\ngroup = 64055"), expected);
    assert_eq!(access("owner = 'libvirt-qemu'\ngroup = '64055'"), expected);
    for wrong in ["owner = ''", "owner = 'qemu:kvm'", "group = -1", "group = true"] {
        assert_eq!(errors(&format!("[interfaces.a]\n{}", server(wrong))).iter().count(), 1);
    }
}

#[test]
fn tso_is_off_by_default() {
    for (keys, expected) in [("", false), ("tso = true", true), ("tso = 'true'", true)] {
        assert_matches!(kind(&server(keys)), Kind::VhostUser { tso, .. } if tso == expected);
    }
    refused(
        &format!("[interfaces.a]\n{}", server("tso = 'v4'")),
        &["4:7 interfaces.a.tso: \"v4\" is not a value of this key; write true or false"],
    );
}

#[test]
fn socket_mode_is_always_parsed_as_octal() {
    for typed in ["'0660'", "'660'", "'0o660'", "0o660", "660"] {
        assert_eq!(access(&format!("mode = {typed}")).mode, Some(0o660), "{typed}");
    }
}

#[test]
fn ambiguous_socket_mode_is_rejected() {
    let expected = "4:8 interfaces.a.mode: expected three octal digits; \
                    write the mode in quotes, such as \"0660\"";
    for typed in ["432", "0x1b0", "'0680'", "'4660'", "'66'", "'+660'", "'g+w'", "true"] {
        refused(&format!("[interfaces.a]\n{}", server(&format!("mode = {typed}"))), &[expected]);
    }
}

#[test]
fn socket_access_keys_are_rejected_for_client_role() {
    refused(
        &format!("[interfaces.a]\n{}", server("role = 'client'\ngroup = 'kvm'")),
        &["5:1 interfaces.a.group: a client does not make its socket; \
           remove it, or write role = \"server\""],
    );
}

#[test]
fn vhost_limit_is_1020_clients_or_510_servers() {
    let file = |role: &str, count: usize| {
        (0..count).fold("[interfaces]\n".to_owned(), |mut text, n| {
            let _ = writeln!(text, "v{n} = {{kind='vhost-user', role='{role}', socket='/{n}'}}");
            text
        })
    };
    let or_client = ", or write role = \"client\": a client needs one socket, a server two";
    for (role, most, needed, other) in
        [("client", 1020, 1021, ""), ("server", 510, 1022, or_client)]
    {
        assert_eq!(good(&file(role, most)).interfaces.len(), most);
        let expected = format!(
            "{}:1 interfaces.v{most}: with it the vhost-user interfaces need {needed} sockets, and DPDK serves at \
             most 1020; remove some{other}",
            most + 2
        );
        refused(&file(role, most + 1), &[&expected]);
    }
}
