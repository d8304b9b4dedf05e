//! Parses the socket access keys of vhost-user interfaces, and checks the socket limit.

use bridge_model::text::Quoted;
use rte_rs::{SocketAccess, VHOST_SLOTS};
use toml::de::DeValue;

use super::reader::Fields;
use super::{Interface, Kind, Role};

/// Reads the keys `owner`, `group` and `mode`. `role` is `None` if it was invalid.
pub(super) fn read_access(fields: &Fields<'_, '_>, role: Option<Role>) -> SocketAccess {
    let access = SocketAccess {
        owner: read_name(
            fields,
            "owner",
            "write a user's name or number, such as \"libvirt-qemu\"",
        ),
        group: read_name(fields, "group", "write a group's name or number, such as \"sluice-vm\""),
        mode: read_mode(fields),
    };
    for key in ["owner", "group", "mode"] {
        if role == Some(Role::Client) && fields.has(key) {
            let message = format!("{}: a client does not make its socket", fields.path(key));
            fields.error(fields.key_span(key), message, "remove it, or write role = \"server\"");
        }
    }
    access
}

fn read_name(fields: &Fields<'_, '_>, key: &'static str, help: &str) -> Option<String> {
    if fields.any(key)?.get_ref().is_integer() {
        return fields.number(key, 0..=u32::MAX - 1).map(|id| id.value.to_string());
    }
    let name = fields.parsed(key, help, |text| {
        if text.is_empty() || text.contains(|c: char| c == ':' || c.is_control()) {
            return Err(format!("{} is not a name", Quoted(text)));
        }
        Ok(text.to_owned())
    });
    name.map(|name| name.value)
}

fn read_mode(fields: &Fields<'_, '_>) -> Option<u32> {
    let value = fields.any("mode")?;
    let mode = match value.get_ref() {
        DeValue::String(text) => octal(text.strip_prefix("0o").unwrap_or(text)),
        DeValue::Integer(digits) if digits.radix() == 8 => octal(digits.as_str()),
        // Read a bare 660 as octal 0660. Reject numbers below 600, which may be a template's decimal value: decimal 432
        // means 0660, but octal 0432 is world-writable.
        DeValue::Integer(digits) if digits.radix() == 10 => {
            octal(digits.as_str()).filter(|mode| *mode >= 0o600)
        }
        _ => None,
    };
    if mode.is_none() {
        let message = format!("{}: expected three octal digits", fields.path("mode"));
        fields.error(value.span(), message, "write the mode in quotes, such as \"0660\"");
    }
    mode
}

fn octal(digits: &str) -> Option<u32> {
    let is_plain = digits.len() >= 3 && digits.bytes().all(|digit| digit.is_ascii_digit());
    u32::from_str_radix(digits, 8).ok().filter(|mode| is_plain && *mode <= 0o777)
}

/// Number of DPDK's [`VHOST_SLOTS`] that these interfaces use.
pub fn vm_slots(interfaces: &[Interface]) -> usize {
    interfaces.iter().map(slots_of).sum()
}

fn slots_of(interface: &Interface) -> usize {
    match interface.kind {
        Kind::VhostUser { role: Role::Server, .. } => rte_rs::Role::Server.vhost_slots(),
        Kind::VhostUser { role: Role::Client, .. } => rte_rs::Role::Client.vhost_slots(),
        _ => 0,
    }
}

/// Reports the first interface of `section` that exceeds DPDK's vhost-user socket limit.
pub(super) fn refuse_too_many(section: &Fields<'_, '_>, interfaces: &[Interface]) {
    let mut taken = 0;
    let too_many = interfaces.iter().find(|interface| {
        taken += slots_of(interface);
        taken > VHOST_SLOTS
    });
    let Some(Interface { name, .. }) = too_many else { return };
    let message = format!(
        "interfaces.{name}: with it the vhost-user interfaces need {taken} sockets, and DPDK serves at most {VHOST_SLOTS}"
    );
    let help = if interfaces.iter().any(|interface| slots_of(interface) > 1) {
        "remove some, or write role = \"client\": a client needs one socket, a server two"
    } else {
        "remove some"
    };
    section.error(section.key_span(name.as_str()), message, help);
}
