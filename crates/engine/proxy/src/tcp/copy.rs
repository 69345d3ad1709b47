//! Copies one direction of a connection with one read and one write per chunk.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::buffer::with_buffer;
use crate::upstream::StreamTransport;

/// Also bounds the memory that a slow receiver holds.
const CHUNK: usize = 32 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CopyEnd {
    Closed,
    ReadFailed,
    WriteFailed,
}

#[derive(Default)]
pub(super) struct CopyDirection {
    /// The part of a chunk that the receiver has not taken yet.
    unsent: Vec<u8>,
    is_closing: bool,
    pub end: Option<CopyEnd>,
}

impl CopyDirection {
    /// Whether the direction is open and has delivered everything.
    pub(super) fn is_at_rest(&self) -> bool {
        self.unsent.is_empty() && !self.is_closing && self.end.is_none()
    }

    /// Copies until a side blocks. `observe` sees each chunk.
    pub(super) fn advance(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut StreamTransport,
        to: &mut StreamTransport,
        observe: impl FnMut(&[u8]),
    ) {
        if self.end.is_none()
            && let Poll::Ready(end) =
                with_buffer(|buffer| self.copy(cx, from, to, &mut buffer[..CHUNK], observe))
        {
            self.end = Some(end);
        }
    }

    fn copy(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut StreamTransport,
        to: &mut StreamTransport,
        buffer: &mut [u8],
        mut observe: impl FnMut(&[u8]),
    ) -> Poll<CopyEnd> {
        while !self.is_closing {
            while !self.unsent.is_empty() {
                match ready!(Pin::new(&mut *to).poll_write(cx, &self.unsent)) {
                    Ok(0) | Err(_) => return Poll::Ready(CopyEnd::WriteFailed),
                    Ok(written) => drop(self.unsent.drain(..written)),
                }
            }
            // tokio takes a short read as the end of readiness, so no read fails with EAGAIN.
            let mut chunk = ReadBuf::new(buffer);
            match Pin::new(&mut *from).poll_read(cx, &mut chunk) {
                Poll::Pending => {
                    self.unsent = Vec::new();
                    return Poll::Pending;
                }
                Poll::Ready(Err(_)) => return Poll::Ready(CopyEnd::ReadFailed),
                Poll::Ready(Ok(())) if chunk.filled().is_empty() => self.is_closing = true,
                Poll::Ready(Ok(())) => {
                    observe(chunk.filled());
                    let written = match Pin::new(&mut *to).poll_write(cx, chunk.filled()) {
                        Poll::Ready(Ok(written)) => written,
                        Poll::Ready(Err(_)) => return Poll::Ready(CopyEnd::WriteFailed),
                        Poll::Pending => 0,
                    };
                    self.unsent.extend_from_slice(&chunk.filled()[written..]);
                }
            }
        }
        Pin::new(to)
            .poll_shutdown(cx)
            .map(|closed| closed.map_or(CopyEnd::WriteFailed, |()| CopyEnd::Closed))
    }
}
