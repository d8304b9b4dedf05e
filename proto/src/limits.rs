//! Sizes and counts that the API and its clients agree on. docs/reference/limits.md lists them for users.

use std::time::Duration;

use bridge_model::preflight::capacity::DOCUMENT_BYTES;

/// The largest Apply request: a document, with room for the escapes that JSON adds to it.
pub const APPLY_REQUEST_BYTES: usize = DOCUMENT_BYTES + (8 << 20);

/// The largest request of any other method.
pub const REQUEST_BYTES: usize = (8 << 20) + (64 << 10);

/// The largest answer, unless the client asks otherwise: the default receive limit of gRPC libraries.
pub const ANSWER_BYTES: usize = 4 << 20;

/// The metadata in which a client states its own receive limit.
pub const ANSWER_BYTES_HEADER: &str = "sluice-max-answer-bytes";

/// The most that a client can ask for.
pub const LARGEST_ANSWER_BYTES: usize = 64 << 20;

/// The metadata in which a client names the member that is to answer. The answer repeats it.
pub const HOST_HEADER: &str = "sluice-host";

/// The largest request that one member relays to another.
pub const RELAYED_REQUEST_BYTES: usize = 256 << 10;

/// The largest answer to it.
pub const RELAYED_ANSWER_BYTES: usize = 16 << 20;

/// How long the other member has for that answer.
pub const RELAY_TIME: Duration = Duration::from_secs(5);

/// The largest snapshot that can be restored.
pub const SNAPSHOT_BYTES: usize = 512 << 20;

/// The most watches on one member, for each role and for the local socket.
pub const WATCHES: usize = 256;

/// How long a capture lasts unless its request says.
pub const CAPTURE_DEFAULT: Duration = Duration::from_secs(60);

/// The longest capture.
pub const CAPTURE_LONGEST: Duration = Duration::from_secs(24 * 3600);

/// The most connections that one listener serves at once.
pub const CONNECTIONS: usize = 1024;

/// The most requests that one connection has in progress.
pub const STREAMS: u32 = 256;
