//! The keys of an interface of kind `vdev`.

use bridge_model::text::Quoted;

use super::reader::Fields;
use super::{Kind, ObjectName};

/// One queue pair for each of DPDK's lcores.
const MAX_QUEUES: u32 = 128;
/// Maximum length of a driver's name. DPDK's device name has 63 bytes, and ends in the interface's number.
const MAX_DRIVER_NAME: usize = 48;

pub(super) fn read(fields: &Fields<'_, '_>, name: &ObjectName) -> Option<Kind> {
    const HELP: &str =
        "write DPDK's name, such as driver = \"net_memif\", and put its arguments into driver_args";
    let driver = fields.parsed("driver", HELP, driver_name);
    if !fields.has("driver") {
        let message = format!("interfaces.{name} needs a driver");
        fields.error(fields.span(), message, HELP);
    }
    let queues = fields.number("queues", 1..=MAX_QUEUES);
    let queues = queues.and_then(|at| u16::try_from(at.value).ok()).unwrap_or(1);
    Some(Kind::Vdev { driver: driver?.value, queues })
}

fn driver_name(text: &str) -> Result<String, String> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if !is_plain || !text.starts_with("net_") || text.len() > MAX_DRIVER_NAME {
        return Err(format!("{} is not the name of a network driver", Quoted(text)));
    }
    Ok(text.to_owned())
}
