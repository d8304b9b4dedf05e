//! Sizes and counts that the API and its clients agree on. docs/reference/limits.md lists them for users.

use std::time::Duration;

use bridge_model::preflight::capacity::DOCUMENT_BYTES;

/// The largest Apply request: a document, with room for the escapes that JSON adds to it.
pub const APPLY_REQUEST_BYTES: usize = DOCUMENT_BYTES + (8 << 20);

/// The largest request of any other method.
pub const REQUEST_BYTES: usize = (8 << 20) + (64 << 10);

/// The most memory that one gRPC request may take once it is decoded. Each element of a list or map counts with its
/// size.
pub const DECODED_REQUEST_BYTES: usize = 128 << 20;

/// The largest response unless the client asks otherwise: the default receive limit of gRPC libraries.
pub const ANSWER_BYTES: usize = 4 << 20;

/// The request header in which a client states its own receive limit.
pub const ANSWER_BYTES_HEADER: &str = "sluice-max-answer-bytes";

/// The largest response limit that a client can request.
pub const LARGEST_ANSWER_BYTES: usize = 64 << 20;

/// The metadata key of a refused drain that is worth repeating. Its value says what the drain waits for.
pub const AWAITED_KEY: &str = "awaited";

/// The request header in which a client names the member that should respond. The response echoes it.
pub const HOST_HEADER: &str = "sluice-host";

/// The request header whose text is compared in place of the request when a request ID is repeated.
pub const FINGERPRINT_HEADER: &str = "sluice-request-fingerprint";

/// The largest request that one member relays to another.
pub const RELAYED_REQUEST_BYTES: usize = 256 << 10;

/// The largest response to a relayed request.
pub const RELAYED_ANSWER_BYTES: usize = 16 << 20;

/// Timeout for the other member to respond to a relayed request.
pub const RELAY_TIME: Duration = Duration::from_secs(5);

/// The largest snapshot that can be restored.
pub const SNAPSHOT_BYTES: usize = 512 << 20;

/// Maximum number of watches on one member, for each role and for the local socket.
pub const WATCHES: usize = 256;

/// Maximum number of links that one `WaitReady` names.
pub const WAIT_LINKS: usize = 10_000;

/// Maximum timeout of `WaitReady`. It stays below the time within which the server must begin a response.
pub const WAIT_LONGEST: Duration = Duration::from_secs(100);

/// Default duration of a capture.
pub const CAPTURE_DEFAULT: Duration = Duration::from_secs(60);

/// Maximum duration of a capture.
pub const CAPTURE_LONGEST: Duration = Duration::from_secs(24 * 3600);

/// Default wait for the replies to a round of pings.
pub const PING_WAIT_DEFAULT: Duration = Duration::from_secs(1);

/// Maximum wait for the replies to a round of pings. It fits into the half of [`RELAY_TIME`] that no queue may take.
pub const PING_WAIT_LONGEST: Duration = Duration::from_secs(2);

/// Maximum number of concurrent connections per listener.
pub const CONNECTIONS: usize = 1024;

/// Maximum number of concurrent requests per connection.
pub const STREAMS: u32 = 256;
