//! Byte streams to ports and files in a sandbox, and to consoles.

use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use prism_api::{BODY_MAX, ChannelTaken, ChannelView, ConsoleView};
use prism_types::{Endpoint, InstanceId};
use serde_json::{Value, json};

use crate::sandboxes::sandbox;
use crate::transport::Call;
use crate::url::Target;
use crate::workloads::workload;
use crate::{ByteStream, Client, Result, Sandboxes, Workloads};

/// Extra time for the remote end, on top of the client's timeout.
const CHANNEL_TIMEOUT: Duration = Duration::from_secs(60);

/// An open channel. The node closes one that is not used for a minute.
#[derive(Clone, Debug)]
pub struct Channel {
    client: Client,
    /// The sandbox or workload.
    owner: String,
    /// Set for a console.
    instance: Option<InstanceId>,
    id: String,
}

async fn open(client: &Client, sandbox_id: &str, endpoint: Value) -> Result<Option<Channel>> {
    let call = Call::post(sandbox(sandbox_id).push("channels")).json(&endpoint)?;
    let view: ChannelView = client.fetch(call.extra_timeout(CHANNEL_TIMEOUT)).await?;
    Ok(view.id.map(|id| Channel {
        client: client.clone(),
        owner: sandbox_id.to_owned(),
        instance: None,
        id,
    }))
}

impl Sandboxes<'_> {
    /// Opens a channel to an endpoint in a sandbox.
    pub async fn channel(&self, id: &str, endpoint: Endpoint) -> Result<Channel> {
        let endpoint = match endpoint {
            Endpoint::Connect(port) => json!({"connect": port}),
            Endpoint::Listen(port) => json!({"listen": port}),
            Endpoint::Pack(paths) => json!({"pack": paths}),
            Endpoint::Unpack(path) => json!({"unpack": path}),
            Endpoint::Files(kind) => json!({"files": kind}),
            Endpoint::File(..) => {
                return Err(self
                    .0
                    .protocol("use `Files::read` to read a single file".to_owned()));
            }
        };
        open(self.0, id, endpoint)
            .await?
            .ok_or_else(|| self.0.protocol("the channel has no id".to_owned()))
    }
}

impl Workloads<'_> {
    /// Attaches to a serial console. `instance` is an ID or a slot; the lowest slot by default.
    ///
    /// # Errors
    /// If the instance is not running or has no console, or the request fails.
    pub async fn console(&self, name: &str, instance: Option<&str>) -> Result<Channel> {
        let call = Call::post(workload(name).push("console").maybe("instance", instance));
        let view: ConsoleView = self
            .client
            .fetch(call.extra_timeout(CHANNEL_TIMEOUT))
            .await?;
        Ok(Channel {
            client: self.client.clone(),
            owner: name.to_owned(),
            instance: Some(view.instance),
            id: view.id,
        })
    }
}

impl Channel {
    fn target(&self) -> Target {
        match self.instance {
            None => sandbox(&self.owner).push("channels").push(&self.id),
            Some(instance) => workload(&self.owner)
                .push("console")
                .push(&self.id)
                .query("instance", instance),
        }
    }

    /// Waits for the next connection on a listening channel.
    pub async fn accept(&self) -> Result<Self> {
        loop {
            if let Some(next) = open(&self.client, &self.owner, json!({"accept": self.id})).await? {
                return Ok(next);
            }
        }
    }

    /// Streams the channel's incoming bytes.
    pub async fn read(&self) -> Result<ByteStream> {
        let response = self.client.send(Call::get(self.target())).await?;
        Ok(ByteStream::new(self.client.clone(), response))
    }

    /// Writes all of `data`, however slowly the remote end reads. `last` sends EOF.
    ///
    /// # Errors
    /// Fails if the remote end stops accepting data. [`Channel::close`] returns the cause.
    pub async fn write(&self, mut data: Bytes, last: bool) -> Result<()> {
        loop {
            let chunk = data.slice(..data.len().min(BODY_MAX));
            let target = self.target().flag("eof", last && chunk.len() == data.len());
            let mut call = Call::post(target)
                .raw(chunk, "application/octet-stream")
                .extra_timeout(CHANNEL_TIMEOUT);
            call.idempotent = false;
            let accepted: ChannelTaken = self.client.fetch(call).await?;
            match usize::try_from(accepted.bytes) {
                Ok(accepted) if accepted < data.len() => data = data.slice(accepted..),
                _ => return Ok(()),
            }
        }
    }

    /// Closes the channel.
    ///
    /// # Errors
    /// Returns any error from the remote end.
    pub async fn close(&self) -> Result<()> {
        self.client
            .execute(Call::change(Method::DELETE, self.target()).extra_timeout(CHANNEL_TIMEOUT))
            .await
    }
}
