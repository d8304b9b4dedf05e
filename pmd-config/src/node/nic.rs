//! The NIC settings of an interface of kind `pci`: all its keys except those that select the NIC.

use bridge_model::text::{Decimal, Quoted, is_keyword, parse_bool};
use rte_rs::{Fec, FlowControl, LinkDetection, NicSettings};
use toml::de::DeValue;

use super::reader::Fields;

/// The link speeds that DPDK supports, in Mbit/s.
const SPEEDS: [u32; 14] = [
    10, 100, 1000, 2500, 5000, 10_000, 20_000, 25_000, 40_000, 50_000, 56_000, 100_000, 200_000,
    400_000,
];
/// Allowed ring sizes: from two of a driver's bursts up to the largest hardware rings.
const DESCRIPTORS: std::ops::RangeInclusive<u32> = 64..=16_384;
const DRIVER_ARGS_MAX: usize = 1024;

/// Reads the NIC settings. An invalid key is reported and keeps its default.
pub(super) fn read(fields: &Fields<'_, '_>) -> NicSettings {
    let settings = NicSettings {
        speed: value(fields, "speed", "write \"auto\", or a speed such as \"25G\"", speed)
            .flatten(),
        autoneg: read_bool(fields, "autoneg").unwrap_or(true),
        fec: value(fields, "fec", "write \"auto\", \"off\", \"baser\" or \"rs\"", fec).flatten(),
        flow_control: value(
            fields,
            "flow_control",
            "write \"auto\", \"off\", \"rx\", \"tx\" or \"on\"",
            flow_control,
        )
        .flatten(),
        link_detection: value(
            fields,
            "link_detection",
            "write \"auto\", \"poll\" or \"interrupt\"",
            link_detection,
        )
        .flatten(),
        control_queue: read_bool(fields, "control_queue").unwrap_or(true),
        rx_checksum: value(fields, "rx_checksum", "write \"auto\", true or false", bool_or_auto)
            .flatten(),
        tx_checksum: read_bool(fields, "tx_checksum").unwrap_or(false),
        inner_rss: read_bool(fields, "inner_rss").unwrap_or(false),
        ..read_for_vdev(fields)
    };
    if !settings.autoneg && settings.speed.is_none() {
        let message =
            format!("{}: a link that is not negotiated needs a speed", fields.path("autoneg"));
        fields.error(fields.key_span("autoneg"), message, "add speed =, such as \"10G\"");
    }
    settings
}

/// Reads the settings that the kind `vdev` shares with a NIC.
pub(super) fn read_for_vdev(fields: &Fields<'_, '_>) -> NicSettings {
    NicSettings {
        rx_descriptors: descriptors(fields, "rx_descriptors"),
        tx_descriptors: descriptors(fields, "tx_descriptors"),
        driver_args: driver_args(fields),
        ..NicSettings::default()
    }
}

/// The value of `key`, which may be written as text, as a whole number or as a boolean.
fn value<T>(
    fields: &Fields<'_, '_>,
    key: &'static str,
    help: &str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Option<T> {
    let value = fields.any(key)?;
    let text = match value.get_ref() {
        DeValue::String(text) => text.to_string(),
        DeValue::Integer(integer) => integer.to_string(),
        DeValue::Boolean(boolean) => boolean.to_string(),
        other => {
            fields.wrong_type(key, value.span(), other, "text", help);
            return None;
        }
    };
    let parsed = parse(&text);
    if parsed.is_none() {
        let message = format!("{}: {} is not a value of this key", fields.path(key), Quoted(&text));
        fields.error(value.span(), message, help);
    }
    parsed
}

/// Reads a boolean key.
pub(super) fn read_bool(fields: &Fields<'_, '_>, key: &'static str) -> Option<bool> {
    value(fields, key, "write true or false", parse_bool)
}

fn descriptors(fields: &Fields<'_, '_>, key: &'static str) -> Option<u16> {
    let count = fields.number(key, DESCRIPTORS)?;
    // Some drivers require a power of two, and others disable their vector code without one.
    if !count.value.is_power_of_two() {
        let message = format!("{}: {} is not a power of two", fields.path(key), count.value);
        let above = count.value.next_power_of_two();
        fields.error(count.span, message, format!("write {} or {above}", above / 2));
        return None;
    }
    u16::try_from(count.value).ok()
}

/// The value of a keyword setting; `None` for `auto`.
type Choice<T> = Option<T>;

fn choice<T: Copy>(text: &str, words: &[(&str, T)]) -> Option<Choice<T>> {
    if is_keyword(text, "auto") {
        return Some(None);
    }
    words.iter().find(|(word, _)| is_keyword(text, word)).map(|(_, chosen)| Some(*chosen))
}

fn bool_or_auto(text: &str) -> Option<Choice<bool>> {
    parse_bool(text).map(Some).or_else(|| choice(text, &[]))
}

/// Reads `25G`, `2.5 Gbit/s`, `100Mbps`, or Mbit/s without a unit, as ethtool takes them.
fn speed(text: &str) -> Option<Choice<u32>> {
    if is_keyword(text, "auto") {
        return Some(None);
    }
    let text = text.trim().to_ascii_lowercase();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let per_second = ["bit/s", "b/s", "bps", "bit", "be", "b"];
    let prefix = per_second.iter().find_map(|ending| unit.strip_suffix(ending)).unwrap_or(unit);
    let megabits = match prefix {
        "g" => 1000,
        "m" => 1,
        _ if unit.is_empty() => 1,
        _ => return None,
    };
    let kilobits = Decimal::parse(number.trim_end())?.times(megabits * 1000)?;
    SPEEDS.into_iter().find(|speed| u128::from(*speed) * 1000 == kilobits).map(Some)
}

fn fec(text: &str) -> Option<Choice<Fec>> {
    if parse_bool(text) == Some(false) {
        return Some(Some(Fec::Off));
    }
    let words = [
        ("none", Fec::Off),
        ("baser", Fec::BaseR),
        ("fc", Fec::BaseR),
        ("cl74", Fec::BaseR),
        ("rs", Fec::Rs),
        ("cl91", Fec::Rs),
        ("cl108", Fec::Rs),
    ];
    choice(text, &words)
}

fn flow_control(text: &str) -> Option<Choice<FlowControl>> {
    let words = [
        ("none", FlowControl::Off),
        ("rx", FlowControl::Receive),
        ("tx", FlowControl::Transmit),
        ("both", FlowControl::Both),
    ];
    match parse_bool(text) {
        Some(true) => Some(Some(FlowControl::Both)),
        Some(false) => Some(Some(FlowControl::Off)),
        None => choice(text, &words),
    }
}

fn link_detection(text: &str) -> Option<Choice<LinkDetection>> {
    choice(text, &[("poll", LinkDetection::Poll), ("interrupt", LinkDetection::Interrupt)])
}

fn driver_args(fields: &Fields<'_, '_>) -> String {
    let help = "write the driver's arguments with commas between them, such as \"a=1,b=2\"";
    let read = fields.parsed("driver_args", help, |text| {
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        let joined = parts.collect::<Vec<_>>().join(",");
        if joined.len() > DRIVER_ARGS_MAX {
            return Err(format!("{} is longer than {DRIVER_ARGS_MAX} bytes", Quoted(text)));
        }
        match joined.chars().find(|c| !c.is_ascii_graphic()) {
            Some(c) => Err(format!("{} contains '{}'", Quoted(text), c.escape_debug())),
            None => Ok(joined),
        }
    });
    read.map_or_default(|at| at.value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::NodeFile;

    fn settings(keys: &str) -> Result<NicSettings, String> {
        let text = format!("[interfaces.a]\nkind = \"pci\"\naddress = \"3b:00.0\"\n{keys}");
        match NodeFile::parse("sluice.toml", &text) {
            Ok(mut file) => Ok(file.interfaces.remove(0).nic),
            Err(errors) => Err(errors.iter().flat_map(|e| [&e.message, "; ", &e.help]).collect()),
        }
    }

    #[test]
    fn absent_or_auto_nic_settings_use_driver_defaults() {
        assert_eq!(settings(""), Ok(NicSettings::default()));
        let auto = "speed = 'auto'\nfec = 'Auto'\nflow_control = 'auto'\nlink_detection = 'auto'";
        assert_eq!(settings(auto), Ok(NicSettings::default()));
        assert_eq!(settings("rx_checksum = 'auto'"), Ok(NicSettings::default()));
        assert_eq!(settings("rx_checksum = false").unwrap().rx_checksum, Some(false));
    }

    #[test]
    fn nic_keys_parse_bare_and_quoted() {
        let expected = NicSettings {
            rx_descriptors: Some(4096),
            tx_descriptors: Some(512),
            speed: Some(25_000),
            autoneg: false,
            fec: Some(Fec::BaseR),
            flow_control: Some(FlowControl::Off),
            link_detection: Some(LinkDetection::Poll),
            control_queue: false,
            rx_checksum: Some(true),
            tx_checksum: true,
            inner_rss: true,
            driver_args: "a=1,b=[2,3]".to_owned(),
        };
        let texts = "fec = 'Base-R'\nlink_detection = 'poll'\ndriver_args = 'a=1, b=[2,3],'";
        for q in ["", "'"] {
            let keys = format!(
                "rx_descriptors = {q}4096{q}\ntx_descriptors = {q}512{q}\nspeed = {q}25_000{q}\n\
                 autoneg = {q}false{q}\nflow_control = {q}false{q}\ncontrol_queue = {q}false{q}\n\
                 rx_checksum = {q}true{q}\ntx_checksum = {q}true{q}\ninner_rss = {q}true{q}\n{texts}"
            );
            assert_eq!(settings(&keys), Ok(expected.clone()));
        }
    }

    #[test]
    fn speed_accepts_switch_and_ethtool_notation() {
        for text in ["2500", "2.5G", "2.5 Gbit/s", "2.5GbE", "2500Mb/s", "2500 mbps"] {
            assert_eq!(speed(text), Some(Some(2500)), "{text}");
        }
        for text in ["", "G", "25", "2.5", "2500.5", "3G", "10bps", "10T", "-10G", "10é"] {
            assert_eq!(speed(text), None, "{text}");
        }
    }

    #[test]
    fn invalid_nic_setting_is_rejected_with_help() {
        for (keys, expected) in [
            ("rx_descriptors = 1000", "1000 is not a power of two; write 512 or 1024"),
            ("tx_descriptors = 32", "32 is out of range; write a whole number from 64 to 16384"),
            ("speed = 25", "\"25\" is not a value of this key; write \"auto\", or a speed"),
            ("fec = true", "\"true\" is not a value of this key; write \"auto\", \"off\""),
            ("autoneg = false", "a link that is not negotiated needs a speed"),
            ("driver_args = 'a=1 b=2'", "contains ' '; write the driver's arguments with commas"),
        ] {
            let error = settings(keys).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
