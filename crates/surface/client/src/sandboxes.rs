//! API calls for sandboxes and their files.

use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use prism_api::{
    ExecBody, ExecView, FileList, Page, SandboxCreate, SandboxView, SignalBody, SnapshotView,
    TimeoutBody, Written,
};

use crate::stream::ByteStream;
use crate::transport::Call;
use crate::url::Target;
use crate::{Client, ExecStream, Execs, ListQuery, LogsQuery, Result};

pub(crate) const SANDBOXES: &str = "/api/v1/sandboxes";
/// How long the server may take to start a sandbox, on top of the client's timeout.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The sandbox API.
#[derive(Clone, Copy, Debug)]
pub struct Sandboxes<'a>(pub(crate) &'a Client);

/// The file API of one sandbox. Relative paths start at the sandbox's working directory.
#[derive(Clone, Copy, Debug)]
pub struct Files<'a> {
    client: &'a Client,
    sandbox: &'a str,
}

impl Client {
    /// Returns the sandbox API.
    pub fn sandboxes(&self) -> Sandboxes<'_> {
        Sandboxes(self)
    }
}

pub(crate) fn sandbox(id: &str) -> Target {
    Target::new(SANDBOXES).push(id)
}

impl<'a> Sandboxes<'a> {
    /// Creates a sandbox. With `wait`, returns once it is running or has failed.
    pub async fn create(&self, body: &SandboxCreate, wait: bool) -> Result<SandboxView> {
        let mut body = serde_json::to_value(body)
            .map_err(|e| self.0.protocol(format!("cannot encode the request: {e}")))?;
        if let Some(fields) = body.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        let target = Target::new(SANDBOXES).query("wait", wait);
        let call = Call::post(target).json(&body)?.extra_timeout(START_TIMEOUT);
        self.0.fetch(call).await
    }

    /// Lists one page of sandboxes, newest first. `all` includes finished ones.
    pub async fn list(&self, query: &ListQuery, all: bool) -> Result<Page<SandboxView>> {
        self.0
            .fetch(Call::get(query.target(SANDBOXES).flag("all", all)))
            .await
    }

    /// Lists the active sandboxes on all pages. `all` includes finished ones.
    pub async fn all(&self, query: ListQuery, all: bool) -> Result<Vec<SandboxView>> {
        self.0
            .all_pages(query, async |q| self.list(q, all).await)
            .await
    }

    /// Gets a sandbox by ID or name.
    pub async fn get(&self, id: &str) -> Result<SandboxView> {
        self.0.fetch(Call::get(sandbox(id))).await
    }

    /// Stops a sandbox and deletes its files.
    pub async fn delete(&self, id: &str) -> Result<SandboxView> {
        self.0
            .fetch(Call::change(Method::DELETE, sandbox(id)))
            .await
    }

    /// Sets a new lifetime from now, such as `30m`. With `None`, the sandbox never expires.
    pub async fn set_timeout(&self, id: &str, timeout: Option<String>) -> Result<SandboxView> {
        let call = Call::post(sandbox(id).push("timeout")).json(&TimeoutBody { timeout })?;
        self.0.fetch(call).await
    }

    /// Sends a signal to every running exec in a sandbox.
    pub async fn signal(&self, id: &str, signal: &str) -> Result<()> {
        let signal = signal.to_owned();
        let call = Call::post(sandbox(id).push("signal")).json(&SignalBody { signal })?;
        self.0.execute(call).await
    }

    /// Streams the output of `exec`, or of the latest exec. Ignores `query.task` and `query.attempt`.
    pub async fn logs(
        &self,
        id: &str,
        exec: Option<&str>,
        query: &LogsQuery,
    ) -> Result<ByteStream> {
        let target = sandbox(id)
            .push("logs")
            .maybe("exec", exec)
            .maybe("stream", query.stream)
            .maybe("offset", query.offset)
            .flag("follow", query.follow);
        let response = self.0.send(Call::get(target)).await?;
        Ok(ByteStream::new(self.0.clone(), response))
    }

    /// API calls for running commands in a sandbox.
    pub fn execs_in(&self, id: &str) -> Execs {
        Execs::new(self.0, sandbox(id), None)
    }

    /// Shorthand for [`Execs::stream`].
    pub async fn exec_stream(&self, id: &str, body: &ExecBody) -> Result<ExecStream> {
        self.execs_in(id).stream(body).await
    }

    /// Lists a sandbox's execs, oldest first.
    pub async fn execs(&self, id: &str) -> Result<Page<ExecView>> {
        self.0.fetch(Call::get(sandbox(id).push("execs"))).await
    }

    /// Streams an exec's output. Ignores `query.task` and `query.attempt`.
    pub async fn exec_output(&self, id: &str, exec: &str, query: &LogsQuery) -> Result<ByteStream> {
        let target = sandbox(id)
            .push("execs")
            .push(exec)
            .push("output")
            .maybe("stream", query.stream)
            .maybe("offset", query.offset)
            .flag("follow", query.follow);
        let response = self.0.send(Call::get(target)).await?;
        Ok(ByteStream::new(self.0.clone(), response))
    }

    /// Returns the file API of a sandbox.
    pub fn files(&self, id: &'a str) -> Files<'a> {
        Files {
            client: self.0,
            sandbox: id,
        }
    }

    /// Takes a snapshot of a sandbox's file system.
    pub async fn snapshot(&self, id: &str) -> Result<SnapshotView> {
        let call = Call::post(sandbox(id).push("snapshots")).extra_timeout(START_TIMEOUT);
        self.0.fetch(call).await
    }

    /// Lists a sandbox's snapshots.
    pub async fn snapshots(&self, id: &str) -> Result<Page<SnapshotView>> {
        self.0.fetch(Call::get(sandbox(id).push("snapshots"))).await
    }
}

impl Files<'_> {
    fn target(&self, path: &str) -> Target {
        sandbox(self.sandbox).push("files").query("path", path)
    }

    /// Streams a file's contents.
    pub async fn read(&self, path: &str) -> Result<ByteStream> {
        let response = self.client.send(Call::get(self.target(path))).await?;
        Ok(ByteStream::new(self.client.clone(), response))
    }

    /// Writes a whole file, replacing any existing one. `mode` holds the permission bits.
    pub async fn write(&self, path: &str, data: impl Into<Bytes>, mode: u32) -> Result<Written> {
        let target = self.target(path).query("mode", format!("{mode:o}"));
        let call = Call::change(Method::PUT, target)
            .raw(data.into(), "application/octet-stream")
            .extra_timeout(START_TIMEOUT);
        self.client.fetch(call).await
    }

    /// Creates a directory and its parents.
    pub async fn mkdir(&self, path: &str) -> Result<Written> {
        let target = self.target(path).flag("mkdir", true);
        self.client.fetch(Call::change(Method::PUT, target)).await
    }

    /// Lists a directory.
    pub async fn list(&self, path: &str) -> Result<FileList> {
        self.client
            .fetch(Call::get(self.target(path).flag("list", true)))
            .await
    }

    /// Returns a path's metadata as a listing with one entry.
    pub async fn stat(&self, path: &str) -> Result<FileList> {
        self.client
            .fetch(Call::get(self.target(path).flag("stat", true)))
            .await
    }

    /// Removes a file, or a directory recursively.
    pub async fn remove(&self, path: &str) -> Result<()> {
        self.client
            .execute(Call::change(Method::DELETE, self.target(path)))
            .await
    }
}
