//! The messages of RFC 7047, and the columns of `hardware_vtep` that the gateway reads.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::Error;

pub(crate) const DATABASE: &str = "hardware_vtep";

/// Builds a request with the method as its ID, since at most one per method is outstanding.
fn request(method: &str, params: &Value) -> Value {
    json!({"id": method, "method": method, "params": params})
}

pub(crate) fn monitor() -> Value {
    let tables = json!({
        "Global": {"columns": ["switches"]},
        "Physical_Switch": {"columns": ["name", "tunnel_ips", "ports"]},
        "Physical_Port": {"columns": ["name", "vlan_bindings"]},
        "Logical_Switch": {"columns": ["name", "description", "tunnel_key"]},
        "Physical_Locator": {"columns": ["dst_ip"]},
        "Physical_Locator_Set": {"columns": ["locators"]},
        "Ucast_Macs_Remote": {"columns": ["MAC", "ipaddr", "logical_switch", "locator"]},
        "Mcast_Macs_Remote": {"columns": ["logical_switch", "locator_set"]},
    });
    request("monitor", &json!([DATABASE, null, tables]))
}

/// Builds the request to monitor the server's state in its cluster.
pub(crate) fn monitor_server() -> Value {
    let tables = json!({"Database": {"columns": ["name", "connected", "cid", "index"]}});
    json!({"id": "server", "method": "monitor", "params": ["_Server", "server", tables]})
}

pub(crate) fn transact(operations: Vec<Value>) -> Value {
    request("transact", &std::iter::once(json!(DATABASE)).chain(operations).collect())
}

/// Builds a heartbeat transaction. It has its own ID, so it may be outstanding alongside a normal one.
pub(crate) fn heartbeat(operation: &Value) -> Value {
    json!({"id": "heartbeat", "method": "transact", "params": [DATABASE, operation]})
}

pub(crate) fn echo() -> Value {
    request("echo", &json!([]))
}

/// A message from the server.
#[derive(Debug)]
pub(crate) enum Message {
    /// The whole database.
    Snapshot(Tables),
    /// The rows that a transaction has changed.
    Update(Tables),
    /// The first or a changed state of the server.
    Server(ServerTables),
    /// The reply to a transaction of this client.
    Transacted {
        failure: Option<String>,
    },
    /// The reply to a [`heartbeat`].
    HeartbeatWritten {
        has_succeeded: bool,
    },
    /// An echo request from the server, with the reply to send.
    Echo {
        reply: String,
    },
    Other,
}

#[derive(Deserialize)]
struct Envelope<'a> {
    method: Option<String>,
    #[serde(borrow)]
    id: Option<&'a RawValue>,
    #[serde(borrow)]
    params: Option<&'a RawValue>,
    #[serde(borrow)]
    result: Option<&'a RawValue>,
    error: Option<Failure>,
}

/// An OVSDB error. An operation's result also parses as one, without `error` if it succeeded.
#[derive(Deserialize)]
#[serde(untagged)]
enum Failure {
    Plain(String),
    Detailed { error: Option<String>, details: Option<String> },
}

impl Failure {
    fn text(self) -> Option<String> {
        match self {
            Self::Plain(text) => Some(text),
            Self::Detailed { error, details: None } => error,
            Self::Detailed { error, details: Some(details) } => {
                Some(format!("{}: {details}", error?))
            }
        }
    }
}

impl Message {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let Envelope { method, id, params, result, error } = serde_json::from_slice(bytes)?;
        let [id, params, result] =
            [id, params, result].map(|raw| raw.map_or("null", RawValue::get));
        Ok(match (method.as_deref(), id, error.and_then(Failure::text)) {
            (Some("update"), ..) => {
                // Look only at the monitor's ID, since the tables may be large.
                let first = params.trim_start_matches('[').trim_start();
                if first.starts_with(r#""server""#) {
                    Self::Server(serde_json::from_str::<(IgnoredAny, _)>(params)?.1)
                } else {
                    Self::Update(serde_json::from_str::<(IgnoredAny, _)>(params)?.1)
                }
            }
            (Some("echo"), ..) => {
                Self::Echo { reply: format!(r#"{{"id":{id},"result":{params},"error":null}}"#) }
            }
            // A server without the `_Server` database replies with an error, and is not clustered.
            (None, r#""server""#, None) => Self::Server(serde_json::from_str(result)?),
            (None, r#""monitor""#, None) => Self::Snapshot(serde_json::from_str(result)?),
            (None, r#""monitor""#, Some(failure)) => return Err(Error::NoDatabase(failure)),
            (None, r#""transact""#, None) => Self::Transacted { failure: first_failure(result)? },
            (None, r#""transact""#, failure) => Self::Transacted { failure },
            (None, r#""heartbeat""#, failure) => Self::HeartbeatWritten {
                has_succeeded: failure.is_none() && first_failure(result)?.is_none(),
            },
            _ => Self::Other,
        })
    }
}

/// Returns the first error among the results of a transaction's operations.
fn first_failure(results: &str) -> Result<Option<String>, Error> {
    let results: Vec<Option<Failure>> = serde_json::from_str(results)?;
    Ok(results.into_iter().flatten().find_map(Failure::text))
}

/// `<table-updates>` (RFC 7047 section 4.1.6).
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Tables {
    #[serde(rename = "Global")]
    pub global: Rows<IgnoredAny>,
    #[serde(rename = "Physical_Switch")]
    pub physical_switches: Rows<PhysicalSwitch>,
    #[serde(rename = "Physical_Port")]
    pub ports: Rows<PhysicalPort>,
    #[serde(rename = "Logical_Switch")]
    pub logical_switches: Rows<LogicalSwitch>,
    #[serde(rename = "Physical_Locator")]
    pub locators: Rows<Locator>,
    #[serde(rename = "Physical_Locator_Set")]
    pub locator_sets: Rows<LocatorSet>,
    #[serde(rename = "Ucast_Macs_Remote")]
    pub unicast: Rows<Unicast>,
    #[serde(rename = "Mcast_Macs_Remote")]
    pub multicast: Rows<Multicast>,
}

/// The `<table-updates>` of the `_Server` database.
#[derive(Debug, Deserialize)]
pub(crate) struct ServerTables {
    #[serde(rename = "Database", default)]
    pub databases: Rows<Database>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Database {
    pub name: String,
    pub connected: bool,
    pub cid: Set<Reference>,
    pub index: Set<u64>,
}

pub(crate) type Rows<T> = BTreeMap<Uuid, RowUpdate<T>>;

#[derive(Debug, Deserialize)]
pub(crate) struct RowUpdate<T> {
    /// All monitored columns, or `None` for a deleted row.
    pub new: Option<T>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct PhysicalSwitch {
    pub name: String,
    pub tunnel_ips: Set<String>,
    pub ports: Set<Reference>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct PhysicalPort {
    pub name: String,
    pub vlan_bindings: Tagged<Vec<(u16, Reference)>>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct LogicalSwitch {
    pub name: String,
    pub description: String,
    pub tunnel_key: Set<i64>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Locator {
    pub dst_ip: String,
}

#[derive(Debug, Deserialize)]
pub(crate) struct LocatorSet {
    pub locators: Set<Reference>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Unicast {
    #[serde(rename = "MAC")]
    pub mac: String,
    pub ipaddr: String,
    pub logical_switch: Reference,
    pub locator: Reference,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Multicast {
    pub logical_switch: Reference,
    pub locator_set: Reference,
}

/// `["uuid", value]`, `["set", value]` or `["map", value]` (RFC 7047 section 5.1). The schema determines the tag, so it
/// is ignored.
#[derive(Debug, Deserialize)]
pub(crate) struct Tagged<T> {
    _tag: IgnoredAny,
    pub value: T,
}

pub(crate) type Reference = Tagged<Uuid>;

/// A set of one element may be written as that element.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum Set<T> {
    One(T),
    Many(Tagged<Vec<T>>),
}

impl<T> Set<T> {
    pub(crate) fn as_slice(&self) -> &[T] {
        match self {
            Self::One(one) => std::slice::from_ref(one),
            Self::Many(many) => &many.value,
        }
    }
}

/// The identity of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Uuid(pub u128);

impl TryFrom<String> for Uuid {
    type Error = std::num::ParseIntError;

    fn try_from(mut text: String) -> Result<Self, Self::Error> {
        text.retain(|character| character != '-');
        u128::from_str_radix(&text, 16).map(Self)
    }
}

impl From<Uuid> for String {
    fn from(uuid: Uuid) -> Self {
        let mut text = format!("{:032x}", uuid.0);
        for at in [8, 13, 18, 23] {
            text.insert(at, '-');
        }
        text
    }
}
