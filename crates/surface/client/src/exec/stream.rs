//! Streams an exec's output, resuming after a lost connection.

use base64::Engine as _;
use base64::engine::{Simd, general_purpose::PAD};
use bytes::Bytes;
use prism_api::{ExecBody, ExecEvent, ExitView, Stream};
use prism_types::Reason;

use super::Execs;
use crate::stream::{ByteStream, Lines};
use crate::transport::Call;
use crate::{ClientError, Result};

/// Times that a lost stream is taken up again without anything new in between.
const RESUMES_MAX: u32 = 8;

/// What comes out of a streamed exec.
#[derive(Clone, Debug, PartialEq)]
pub enum ExecOutput {
    /// It started (or was there already); its id.
    Started(String),
    /// Output.
    Data {
        /// Of which stream.
        stream: Stream,
        /// Offset of the first byte.
        offset: u64,
        /// The bytes.
        data: Bytes,
    },
    /// It is over; nothing follows.
    Exit(ExitView),
}

/// A streamed exec.
#[derive(Debug)]
pub struct ExecStream {
    execs: Execs,
    body: ExecBody,
    /// Whether another has started it.
    attached: bool,
    lines: Lines<ExecEvent>,
    /// First offset not seen yet, of standard output and standard error.
    seen: [u64; 2],
    resumes: u32,
    over: bool,
}

/// How long its node is waited for: it is given up before that.
const NODE_BACK: std::time::Duration = std::time::Duration::from_secs(20);

impl ExecStream {
    pub(super) async fn new(execs: Execs, body: ExecBody, attached: bool) -> Result<Self> {
        let lines = open(&execs, &body, attached).await?;
        Ok(Self {
            execs,
            body,
            attached,
            lines,
            seen: [0; 2],
            resumes: 0,
            over: false,
        })
    }

    /// The exec's id, for input and signals.
    pub fn id(&self) -> &str {
        self.body.id.as_deref().unwrap_or_default()
    }

    /// What comes next; `None` after the exit.
    ///
    /// # Errors
    /// When the connection is lost for good, or as the server says.
    pub async fn next(&mut self) -> Result<Option<ExecOutput>> {
        while !self.over {
            match self.lines.next().await {
                // Its node begins a new session, after a restart or with another leader.
                Ok(Some(ExecEvent {
                    error: Some(why), ..
                })) if why.reason == Reason::Lost && self.resumes < RESUMES_MAX => {
                    self.resume(why.message).await?
                }
                Ok(Some(event)) => {
                    if let Some(output) = self.take(event)? {
                        return Ok(Some(output));
                    }
                }
                Ok(None) => self.resume("the response ended early".to_owned()).await?,
                Err(ClientError::Lost { why, .. }) => self.resume(why).await?,
                Err(e) => return Err(e),
            }
        }
        Ok(None)
    }

    /// The output that an event brings, without what was seen before.
    fn take(&mut self, event: ExecEvent) -> Result<Option<ExecOutput>> {
        if let Some(body) = event.error {
            self.over = true;
            let status = prism_api::status_of(body.reason);
            let body = Box::new(body);
            return Err(ClientError::Api { status, body });
        }
        if let Some(exit) = event.exit {
            self.over = true;
            return Ok(Some(ExecOutput::Exit(exit)));
        }
        if let Some(stream) = event.stream {
            let data = match (event.text, event.base64) {
                (Some(text), _) => Bytes::from(text),
                (None, Some(coded)) => Simd::standard(PAD)
                    .decode(coded)
                    .map_err(|e| {
                        self.execs
                            .client
                            .protocol(format!("output is not valid base64: {e}"))
                    })?
                    .into(),
                (None, None) => Bytes::new(),
            };
            return Ok(self.fresh(stream, event.offset.unwrap_or(0), data));
        }
        let first = self.seen == [0; 2] && self.resumes == 0;
        Ok(event.exec.filter(|_| first).map(ExecOutput::Started))
    }

    fn fresh(&mut self, stream: Stream, offset: u64, data: Bytes) -> Option<ExecOutput> {
        let seen = match stream {
            Stream::Stdout => &mut self.seen[0],
            Stream::Stderr => &mut self.seen[1],
        };
        let end = offset + data.len() as u64;
        if end <= *seen {
            return None;
        }
        let skip = usize::try_from(seen.saturating_sub(offset)).unwrap_or(usize::MAX);
        let data = data.slice(skip.min(data.len())..);
        let offset = offset.max(*seen);
        *seen = end;
        self.resumes = 0;
        Some(ExecOutput::Data {
            stream,
            offset,
            data,
        })
    }

    /// Asks for the same exec again: its id makes that safe.
    async fn resume(&mut self, why: String) -> Result<()> {
        self.resumes += 1;
        if self.resumes > RESUMES_MAX {
            return Err(self.execs.client.lost(self.body.id.clone(), why));
        }
        let began = std::time::Instant::now();
        let again = loop {
            match open(&self.execs, &self.body, self.attached).await {
                Err(e) if e.reason() == Some(Reason::Lost) && began.elapsed() < NODE_BACK => {
                    tokio::time::sleep(NODE_BACK / 100).await
                }
                again => break again,
            }
        };
        self.lines = again.map_err(|e| match e {
            // Of this attempt nothing was sent. The first was, and its program may run on.
            ClientError::Unreachable { why, .. } => {
                self.execs.client.lost(self.body.id.clone(), why)
            }
            other => other,
        })?;
        Ok(())
    }
}

async fn open(execs: &Execs, body: &ExecBody, attached: bool) -> Result<Lines<ExecEvent>> {
    let mut call = match body.id.as_ref().filter(|_| attached) {
        Some(exec) => Call::get(execs.target(&["execs", exec.as_str(), "events"])),
        None => Call::post(execs.target(&["exec"]).flag("stream", true)).json(body)?,
    };
    call.headers
        .push(("accept", prism_api::BULK_LINES.to_owned()));
    let response = execs.client.send(call).await?;
    Ok(Lines::new(ByteStream::new(execs.client.clone(), response)))
}
