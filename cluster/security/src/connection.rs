//! An accepted connection: its stream, its peer's identity, and its limits.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Sleep, sleep};
use tonic::transport::server::Connected;

/// A stream `S` whose requests carry the origin `O` in their extensions.
#[derive(Debug)]
pub struct Connection<S, O> {
    stream: S,
    origin: O,
    slot: Option<OwnedSemaphorePermit>,
    deadline: Option<Pin<Box<Sleep>>>,
}

impl<S, O> Connection<S, O> {
    /// A connection without limits.
    pub fn new(stream: S, origin: O) -> Self {
        Self { stream, origin, slot: None, deadline: None }
    }

    /// The identity of the peer.
    pub fn origin(&self) -> &O {
        &self.origin
    }

    /// Keeps one of the listener's slots until the connection is dropped.
    pub fn hold(&mut self, slot: OwnedSemaphorePermit) {
        self.slot = Some(slot);
    }

    /// Makes reading fail once `limit` has passed.
    pub fn end_after(&mut self, limit: Duration) {
        self.deadline = Some(Box::pin(sleep(limit)));
    }
}

impl<S, O: Clone + Send + Sync + 'static> Connected for Connection<S, O> {
    type ConnectInfo = O;

    fn connect_info(&self) -> O {
        self.origin.clone()
    }
}

impl<S: AsyncRead + Unpin, O: Unpin> AsyncRead for Connection<S, O> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(deadline) = &mut self.deadline
            && deadline.as_mut().poll(context).is_ready()
        {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin, O: Unpin> AsyncWrite for Connection<S, O> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
