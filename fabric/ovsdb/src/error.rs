//! Errors that end a database connection.

use bridge_model::text::Quoted;

use crate::framing::MAX_MESSAGE_LEN;
use crate::replica::MAX_ENTRIES;

/// An error that ends the connection. Its text is appended to the database's name.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The socket failed.
    #[error(
        "cannot be reached: {0}; start ovsdb-server, or correct `ovsdb.remote` in the node file"
    )]
    Io(std::io::Error),
    /// A key file is unusable, or one side refuses the other's certificate.
    #[error(
        "cannot be used over TLS 1.3 ({0}); check `private_key`, `certificate` and `ca_cert` of `ovsdb` in the node file"
    )]
    Tls(String),
    /// The server has no contact with the majority of its cluster, or with the source that it relays.
    #[error("is cut off from its cluster; start the other servers, or restore their network")]
    CutOff,
    /// The server has older data than another has shown.
    #[error("is behind the other servers of its cluster; see its log")]
    Behind,
    /// The server closed the connection.
    #[error("has closed the connection; see the log of ovsdb-server")]
    Closed,
    /// The server does not answer.
    #[error("has stopped answering; restart ovsdb-server")]
    Silent,
    /// The server sent data that violates the protocol or the schema.
    #[error("does not speak OVSDB ({}); correct `ovsdb.remote` in the node file", Quoted(.0))]
    Malformed(String),
    /// The server refused the monitor.
    #[error("does not serve hardware_vtep ({}); create it from vtep.ovsschema", Quoted(.0))]
    NoDatabase(String),
    /// The database exceeds a limit.
    #[error(
        "holds more than {MAX_ENTRIES} entries or {} MiB; bind fewer networks to this gateway",
        MAX_MESSAGE_LEN >> 20
    )]
    TooLarge,
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        match error.downcast::<rustls::Error>() {
            Ok(error) => Self::Tls(error.to_string()),
            Err(error) => Self::Io(error),
        }
    }
}

impl From<serde_json::Error> for Error {
    fn from(error: serde_json::Error) -> Self {
        Self::Malformed(error.to_string())
    }
}
