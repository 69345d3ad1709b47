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

/// How long the far end may take, on top of the client's timeout.
const PATIENCE: Duration = Duration::from_secs(60);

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

async fn open(client: &Client, of: &str, to: Value) -> Result<Option<Channel>> {
    let call = Call::post(sandbox(of).push("channels")).json(&to)?;
    let view: ChannelView = client.answer(call.patient(PATIENCE)).await?;
    Ok(view.id.map(|id| Channel {
        client: client.clone(),
        owner: of.to_owned(),
        instance: None,
        id,
    }))
}

impl Sandboxes<'_> {
    /// Opens a channel.
    ///
    /// # Errors
    /// As the server says, or when it cannot be reached.
    pub async fn channel(&self, id: &str, to: Endpoint) -> Result<Channel> {
        let to = match to {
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
        open(self.0, id, to)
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
        let view: ConsoleView = self.client.answer(call.patient(PATIENCE)).await?;
        Ok(Channel {
            client: self.client.clone(),
            owner: name.to_owned(),
            instance: Some(view.instance),
            id: view.id,
        })
    }
}

impl Channel {
    fn at(&self) -> Target {
        match self.instance {
            None => sandbox(&self.owner).push("channels").push(&self.id),
            Some(instance) => workload(&self.owner)
                .push("console")
                .push(&self.id)
                .query("instance", instance),
        }
    }

    /// Waits for the next connection to one that listens.
    ///
    /// # Errors
    /// As the server says, or when it cannot be reached.
    pub async fn accept(&self) -> Result<Self> {
        loop {
            if let Some(next) = open(&self.client, &self.owner, json!({"accept": self.id})).await? {
                return Ok(next);
            }
        }
    }

    /// All that comes out of it.
    ///
    /// # Errors
    /// As the server says, or when it cannot be reached.
    pub async fn read(&self) -> Result<ByteStream> {
        let response = self.client.send(Call::get(self.at())).await?;
        Ok(ByteStream::new(self.client.clone(), response))
    }

    /// Sends all of the bytes, however slowly they are taken; `last` ends this direction.
    ///
    /// # Errors
    /// When the far end takes no more; [`Channel::close`] says why.
    pub async fn write(&self, mut data: Bytes, last: bool) -> Result<()> {
        loop {
            let piece = data.slice(..data.len().min(BODY_MAX));
            let target = self.at().flag("eof", last && piece.len() == data.len());
            let mut call = Call::post(target)
                .raw(piece, "application/octet-stream")
                .patient(PATIENCE);
            call.repeatable = false;
            let taken: ChannelTaken = self.client.answer(call).await?;
            match usize::try_from(taken.bytes) {
                Ok(taken) if taken < data.len() => data = data.slice(taken..),
                _ => return Ok(()),
            }
        }
    }

    /// Closes it.
    ///
    /// # Errors
    /// What went wrong at its far end.
    pub async fn close(&self) -> Result<()> {
        self.client
            .done(Call::change(Method::DELETE, self.at()).patient(PATIENCE))
            .await
    }
}
