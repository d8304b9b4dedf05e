//! Connects a [`Client`] to the server, the host and the clock.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, io};

use fabric::{Event, Session, Site};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::{Interval, MissedTickBehavior, interval, sleep, timeout};

use crate::{Client, Error, southbound};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Reconnect delay. Short, since the controller may be changing VNIs meanwhile.
const RETRY: Duration = Duration::from_millis(200);
/// Reconnect delay after malformed or oversized data, since each attempt may cost the server a snapshot.
const SLOW_RETRY: Duration = Duration::from_secs(10);
const READ_LEN: usize = 256 << 10;
/// Reading pauses above this many unsent bytes, so that replies to a server that does not read cannot pile up.
const MAX_UNSENT_LEN: usize = 64 << 20;

/// The address of the OVSDB server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remote {
    /// A Unix socket, written as `unix:PATH`.
    Unix(PathBuf),
    /// A TCP address, written as `tcp:ADDRESS:PORT`.
    Tcp(SocketAddr),
}

impl fmt::Display for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix:{}", path.display()),
            Self::Tcp(address) => write!(f, "tcp:{address}"),
        }
    }
}

trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// Runs the OVSDB client for `session`, reconnecting as needed, until the future is dropped.
pub async fn run(session: Session, remote: Remote) -> Infallible {
    let mut client = Client::new(remote.to_string(), next_site(&session).await);
    let mut ticks = interval(Duration::from_secs(1));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let folder = match &remote {
        Remote::Unix(path) => path.parent(),
        Remote::Tcp(_) => None,
    };
    loop {
        let Err(error) = match offline(&session, &mut client, &mut ticks, connect(&remote)).await {
            Ok(stream) => run_connection(&session, &mut client, &mut ticks, stream, folder).await,
            Err(error) => Err(error.into()),
        };
        client.disconnected(&error);
        let pause = match error {
            Error::Malformed(_) | Error::TooLarge => SLOW_RETRY,
            Error::Io(_) | Error::Closed | Error::Silent | Error::NoDatabase(_) => RETRY,
        };
        offline(&session, &mut client, &mut ticks, sleep(pause)).await;
    }
}

async fn connect(remote: &Remote) -> io::Result<Box<dyn Stream>> {
    Ok(match remote {
        Remote::Unix(path) => Box::new(UnixStream::connect(path).await?),
        Remote::Tcp(address) => {
            Box::new(timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??)
        }
    })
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
) -> Result<Infallible, Error> {
    // The server stops reading while it has something to send, so a write must not hold up the reading.
    let (mut reader, mut writer) = tokio::io::split(stream);
    let (mut buffer, mut unsent) = (vec![0; READ_LEN], VecDeque::new());
    let mut query = Box::pin(southbound::next_reply(folder));
    client.connected();
    loop {
        unsent.extend(flush(session, client));
        tokio::select! {
            read = reader.read(&mut buffer), if unsent.len() < MAX_UNSENT_LEN => match read? {
                0 => return Err(Error::Closed),
                len => client.receive(&buffer[..len])?,
            },
            len = writer.write(unsent.as_slices().0), if !unsent.is_empty() => {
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
