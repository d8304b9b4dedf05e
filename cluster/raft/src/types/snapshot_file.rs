//! A snapshot as openraft reads and writes it.

use std::io::{self, Cursor, SeekFrom};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncSeek, AsyncWrite, ReadBuf};

use crate::store::Snapshot;

/// The bytes of a snapshot. A stored one is expanded on the first access, because openraft mostly wants only its
/// metadata.
#[derive(Debug, Default)]
pub struct SnapshotFile {
    stored: Option<Arc<Snapshot>>,
    bytes: Cursor<Vec<u8>>,
}

impl SnapshotFile {
    pub(crate) fn of(stored: Arc<Snapshot>) -> Self {
        Self { stored: Some(stored), bytes: Cursor::default() }
    }

    pub(crate) fn into_bytes(mut self) -> Vec<u8> {
        std::mem::take(self.cursor().get_mut()).into_inner()
    }

    fn cursor(&mut self) -> Pin<&mut Cursor<Vec<u8>>> {
        if let Some(stored) = self.stored.take() {
            let bytes = self.bytes.get_mut();
            bytes.reserve_exact(stored.data.len());
            stored.data.pieces().for_each(|piece| bytes.extend_from_slice(&piece));
        }
        Pin::new(&mut self.bytes)
    }
}

impl AsyncRead for SnapshotFile {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.get_mut().cursor().poll_read(context, buffer)
    }
}

impl AsyncWrite for SnapshotFile {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().cursor().poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl AsyncSeek for SnapshotFile {
    fn start_seek(self: Pin<&mut Self>, position: SeekFrom) -> io::Result<()> {
        self.get_mut().cursor().start_seek(position)
    }

    fn poll_complete(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<u64>> {
        self.get_mut().cursor().poll_complete(context)
    }
}
