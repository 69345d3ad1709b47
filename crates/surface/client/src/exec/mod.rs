//! Runs commands in a sandbox or in an instance of a workload.

mod stream;

use std::time::Duration;

use bytes::Bytes;
use prism_api::{ExecBody, ExecView, SignalBody, TtySize};
use prism_types::InstanceId;

use crate::transport::{Call, fresh_key};
use crate::url::Target;
use crate::{Client, Result};

pub use stream::{ExecOutput, ExecStream};

/// API calls for the execs of one sandbox or instance. Each fails if the server refuses the request
/// or is unreachable.
#[derive(Clone, Debug)]
pub struct Execs {
    client: Client,
    /// Path of the sandbox or workload.
    parent: Target,
    instance: Option<InstanceId>,
}

impl Execs {
    pub(crate) fn new(client: &Client, parent: Target, instance: Option<InstanceId>) -> Self {
        Self {
            client: client.clone(),
            parent,
            instance,
        }
    }

    fn target(&self, segments: &[&str]) -> Target {
        segments
            .iter()
            .fold(self.parent.clone(), |target, segment| target.push(segment))
            .maybe("instance", self.instance)
    }

    /// Starts a program without waiting for it.
    pub async fn start(&self, body: &ExecBody) -> Result<ExecView> {
        let call = Call::post(self.target(&["exec"])).json(&with_id(body.clone()))?;
        self.client.fetch(call).await
    }

    /// Starts a program and streams its output and exit status in the same response.
    pub async fn stream(&self, body: &ExecBody) -> Result<ExecStream> {
        ExecStream::new(self.clone(), with_id(body.clone()), false).await
    }

    /// Streams the output and exit status of a program that was started earlier.
    pub async fn attach(&self, exec: &str) -> Result<ExecStream> {
        let body = ExecBody {
            id: Some(exec.to_owned()),
            ..ExecBody::new(Vec::new())
        };
        ExecStream::new(self.clone(), body, true).await
    }

    /// Returns an exec, after waiting up to `wait` for it to finish.
    pub async fn get(&self, exec: &str, wait: Option<Duration>) -> Result<ExecView> {
        let target = self
            .target(&["execs", exec])
            .maybe("wait", wait.map(|w| w.as_secs()));
        let call = Call::get(target).extra_timeout(wait.unwrap_or_default());
        self.client.fetch(call).await
    }

    /// Writes to standard input; `eof` closes it. Not retried after a lost connection, because the
    /// program may have received the bytes.
    pub async fn input(&self, exec: &str, data: impl Into<Bytes>, eof: bool) -> Result<()> {
        let target = self.target(&["execs", exec, "input"]).flag("eof", eof);
        let mut call = Call::post(target).raw(data.into(), "application/octet-stream");
        call.idempotent = false;
        self.client.execute(call).await
    }

    /// Sends a signal, such as `TERM`, `SIGTERM` or `15`.
    pub async fn signal(&self, exec: &str, signal: &str) -> Result<()> {
        let signal = signal.to_owned();
        let call = Call::post(self.target(&["execs", exec, "signal"]));
        self.client
            .execute(call.json(&SignalBody { signal })?)
            .await
    }

    /// Resizes the terminal.
    pub async fn resize(&self, exec: &str, size: TtySize) -> Result<()> {
        let call = Call::post(self.target(&["execs", exec, "resize"]));
        self.client.execute(call.json(&size)?).await
    }
}

/// Assigns an ID, so that a repeated request never starts the program twice.
fn with_id(mut body: ExecBody) -> ExecBody {
    body.id
        .get_or_insert_with(|| fresh_key().chars().take(26).collect());
    body
}
