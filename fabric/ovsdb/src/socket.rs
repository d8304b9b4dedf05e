//! Connects a [`Client`] to the server, the host and the clock.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, io};

use fabric::{Event, Session, Site};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::{Interval, MissedTickBehavior, interval, sleep, timeout};

use crate::{Client, Error, Keys, southbound};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Reconnect delay. Short, since the controller may be changing VNIs meanwhile.
const RETRY: Duration = Duration::from_millis(200);
/// Reconnect delay after malformed or oversized data, since each attempt may cost the server a snapshot.
const SLOW_RETRY: Duration = Duration::from_secs(10);
const READ_LEN: usize = 256 << 10;
/// Reading pauses above this many unsent bytes, so that replies to a server that does not read cannot pile up.
const MAX_UNSENT_LEN: usize = 64 << 20;

/// The address of an OVSDB server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remote {
    /// A Unix socket, written as `unix:PATH`.
    Unix(PathBuf),
    /// A TCP address, written as `tcp:ADDRESS:PORT`.
    Tcp(SocketAddr),
    /// TLS over TCP, written as `ssl:ADDRESS:PORT`.
    Ssl(SocketAddr, Keys),
}

impl fmt::Display for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix:{}", path.display()),
            Self::Tcp(address) => write!(f, "tcp:{address}"),
            Self::Ssl(address, _) => write!(f, "ssl:{address}"),
        }
    }
}

trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// Runs the OVSDB client for `session` until the future is dropped. After any failure it tries the next of `remotes`.
pub async fn run(session: Session, remotes: Vec<Remote>) -> ! {
    let first = remotes.first().map_or_default(ToString::to_string);
    let mut client = Client::new(first, next_site(&session).await);
    let mut ticks = interval(Duration::from_secs(1));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let folder = remotes.iter().find_map(|remote| match remote {
        Remote::Unix(path) => path.parent(),
        Remote::Tcp(_) | Remote::Ssl(..) => None,
    });
    for remote in remotes.iter().cycle() {
        if remotes.len() > 1 {
            client.select_server(remote.to_string());
        }
        let connecting = timeout(CONNECT_TIMEOUT, connect(remote));
        let Err(error) = match offline(&session, &mut client, &mut ticks, connecting).await {
            Ok(Ok(stream)) => {
                run_connection(&session, &mut client, &mut ticks, stream, folder).await
            }
            Ok(Err(error)) => Err(error),
            Err(elapsed) => Err(Error::Io(elapsed.into())),
        };
        client.disconnected(&error);
        let is_slow = matches!(error, Error::Malformed(_) | Error::TooLarge);
        let pause = if is_slow { SLOW_RETRY } else { RETRY };
        offline(&session, &mut client, &mut ticks, sleep(pause)).await;
    }
    // The list is empty.
    std::future::pending().await
}

async fn connect(remote: &Remote) -> Result<Box<dyn Stream>, Error> {
    Ok(match remote {
        Remote::Unix(path) => Box::new(UnixStream::connect(path).await?),
        Remote::Tcp(address) => Box::new(TcpStream::connect(address).await?),
        Remote::Ssl(address, keys) => {
            let stream = TcpStream::connect(address).await?;
            Box::new(Box::pin(keys.handshake(stream, address.ip())).await?)
        }
    })
}

/// Writes some of `bytes`, or flushes if there are none, since TLS buffers what the socket does not take. Returns the
/// number of bytes written. Cancel-safe.
async fn write_or_flush(writer: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<usize> {
    if bytes.is_empty() { writer.flush().await.map(|()| 0) } else { writer.write(bytes).await }
}

/// Awaits `work` while disconnected, and meanwhile passes site changes and clock ticks to the client.
async fn offline<T>(
    session: &Session,
    client: &mut Client,
    ticks: &mut Interval,
    work: impl Future<Output = T>,
) -> T {
    tokio::pin!(work);
    loop {
        flush(session, client);
        tokio::select! {
            done = &mut work => return done,
            site = next_site(session) => client.set_site(site),
            _ = ticks.tick() => client.tick_offline(),
        }
    }
}

/// `folder` is searched for the controller's socket.
async fn run_connection(
    session: &Session,
    client: &mut Client,
    ticks: &mut Interval,
    stream: impl Stream,
    folder: Option<&Path>,
) -> Result<!, Error> {
    // The server stops reading while it has something to send, so a write must not hold up the reading.
    let (mut reader, mut writer) = tokio::io::split(stream);
    let (mut buffer, mut unsent) = (vec![0; READ_LEN], VecDeque::new());
    let mut query = Box::pin(southbound::next_reply(folder));
    let mut needs_flush = false;
    client.connected();
    loop {
        unsent.extend(flush(session, client));
        tokio::select! {
            read = reader.read(&mut buffer), if unsent.len() < MAX_UNSENT_LEN => match read? {
                0 => return Err(Error::Closed),
                len => client.receive(&buffer[..len])?,
            },
            len = write_or_flush(&mut writer, unsent.as_slices().0), if needs_flush || !unsent.is_empty() => {
                needs_flush = !unsent.is_empty();
                unsent.drain(..len?);
            }
            site = next_site(session) => client.set_site(site),
            _ = ticks.tick() => client.tick()?,
            reply = &mut query => {
                client.controller_replied(&reply);
                query.set(southbound::next_reply(folder));
            }
        }
    }
}

/// Sends the client's updates to the host, and returns the bytes for the server.
fn flush(session: &Session, client: &mut Client) -> Vec<u8> {
    let output = client.take_output();
    if !output.updates.is_empty() {
        session.send(output.updates);
    }
    output.bytes
}

/// Waits for the next site event. Cancel-safe.
async fn next_site(session: &Session) -> Site {
    loop {
        for event in session.events().await.into_iter().rev() {
            if let Event::Site(site) = event {
                return site;
            }
        }
    }
}
