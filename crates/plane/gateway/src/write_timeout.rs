//! A socket with a write timeout, which disconnects clients that stop reading.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep};

/// A stream holds little memory, so its reader may pause. The kernel notices one whose machine is gone.
const PAUSE_MAX: Duration = Duration::from_secs(24 * 3_600);

/// How long one connection's writes may make no progress.
#[derive(Clone, Debug)]
pub(crate) struct WriteTimeout {
    usual: Duration,
    may_pause: Arc<AtomicBool>,
    ends_by_close: Arc<AtomicBool>,
}

impl WriteTimeout {
    pub(crate) fn new(usual: Duration) -> Self {
        Self {
            usual,
            may_pause: Arc::default(),
            ends_by_close: Arc::default(),
        }
    }

    /// Says of the answer that is written now whether its reader may pause, and whether only the end of the connection marks its end.
    pub(crate) fn set(&self, may_pause: bool, ends_by_close: bool) {
        self.ends_by_close.store(ends_by_close, Ordering::Relaxed);
        self.may_pause.store(may_pause, Ordering::Relaxed);
    }

    fn limit(&self) -> Duration {
        match self.may_pause.load(Ordering::Relaxed) {
            true => PAUSE_MAX,
            false => self.usual,
        }
    }
}

/// A connection with a bound on how long a write may make no progress.
#[derive(Debug)]
pub(crate) struct WriteTimeoutStream {
    stream: TcpStream,
    patience: WriteTimeout,
    /// Runs while a write is stuck.
    stuck: Option<Pin<Box<Sleep>>>,
}

impl WriteTimeoutStream {
    pub(crate) fn new(stream: TcpStream, patience: WriteTimeout) -> Self {
        Self {
            stream,
            patience,
            stuck: None,
        }
    }

    /// nginx speaks HTTP/1.0, where a close says that the answer is whole. So until that is true a close is a reset, also the kernel's after `kill -9`.
    fn reset_unless_finished(&self) -> io::Result<()> {
        match self.patience.ends_by_close.swap(false, Ordering::Relaxed) {
            true => SockRef::from(&self.stream).set_linger(Some(Duration::ZERO)),
            false => Ok(()),
        }
    }

    /// Passes progress on; without any, says when it is enough.
    fn judged<T>(
        &mut self,
        context: &mut Context<'_>,
        progress: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if progress.is_ready() {
            self.stuck = None;
            return progress;
        }
        let patience = self.patience.limit();
        let stuck = self
            .stuck
            .get_or_insert_with(|| Box::pin(tokio::time::sleep_until(Instant::now() + patience)));
        ready!(stuck.as_mut().poll(context));
        Poll::Ready(Err(io::Error::new(
            io::ErrorKind::TimedOut,
            "timed out waiting for the client to read",
        )))
    }
}

impl AsyncRead for WriteTimeoutStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

impl AsyncWrite for WriteTimeoutStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.reset_unless_finished()?;
        let progress = Pin::new(&mut self.stream).poll_write(context, from);
        self.judged(context, progress)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        from: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.reset_unless_finished()?;
        let progress = Pin::new(&mut self.stream).poll_write_vectored(context, from);
        self.judged(context, progress)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        SockRef::from(&self.stream).set_linger(None)?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
