//! Asks `ovn-controller-vtep` whether it is connected to OVN's southbound database. It answers heartbeats either way.
//!
//! The controller has the command from OVN 23.06, on a control socket with its process ID in the name.

use std::io;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

use crate::heartbeat::INTERVAL_SECONDS;

/// Time between two queries, and the time that each may take. A query makes the controller recompute everything.
const INTERVAL: Duration = Duration::from_secs(INTERVAL_SECONDS as u64);
const MAX_REPLY_LEN: usize = 1024;

/// Waits until a query is due, and returns the reply of the controller whose socket is in `folder`, or nothing.
/// A query that times out is repeated, because it does not show that the connection is back.
pub(crate) async fn next_reply(folder: Option<&Path>) -> Vec<u8> {
    let Some(folder) = folder else { return std::future::pending().await };
    loop {
        sleep(INTERVAL).await;
        if let Ok(reply) = timeout(INTERVAL, query(folder)).await {
            return reply.unwrap_or_default();
        }
    }
}

async fn query(folder: &Path) -> io::Result<Vec<u8>> {
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if !name.starts_with("ovn-controller-vtep.") {
            continue;
        }
        // A controller that was killed leaves its socket behind.
        let Ok(mut stream) = UnixStream::connect(&path).await else { continue };
        let request = json!({"id": 0, "method": "sb-connection-status", "params": []});
        stream.write_all(request.to_string().as_bytes()).await?;
        let mut reply = Vec::with_capacity(MAX_REPLY_LEN);
        stream.read_buf(&mut reply).await?;
        return Ok(reply);
    }
    Ok(Vec::new())
}

/// Whether the reply says that the connection is lost. An older controller replies with an error.
pub(crate) fn is_lost(reply: &[u8]) -> bool {
    let reply: Value = serde_json::from_slice(reply).unwrap_or_default();
    reply.get("result").and_then(Value::as_str).map(str::trim) == Some("not connected")
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::os::unix::net::UnixListener;

    use super::*;

    #[tokio::test]
    async fn query_skips_the_socket_of_a_dead_controller() {
        let folder = std::env::temp_dir().join(format!("sluice-vtep-{}", std::process::id()));
        std::fs::create_dir(&folder).unwrap();
        let bind = |pid| UnixListener::bind(folder.join(format!("ovn-controller-vtep.{pid}.ctl")));
        drop(bind(1).unwrap());
        assert!(query(&folder).await.unwrap().is_empty());
        let listener = bind(2).unwrap();
        let controller = std::thread::spawn(move || {
            let (mut stream, mut request) = (listener.accept().unwrap().0, [0; 256]);
            let len = stream.read(&mut request).unwrap();
            stream.write_all(br#"{"id":0,"result":"not connected\n","error":null}"#).unwrap();
            serde_json::from_slice::<Value>(&request[..len]).unwrap()
        });

        let reply = query(&folder).await.unwrap();

        std::fs::remove_dir_all(&folder).unwrap();
        assert_eq!(controller.join().unwrap()["method"], "sb-connection-status");
        assert!(is_lost(&reply));
    }
}
