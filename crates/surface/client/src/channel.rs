//! Byte streams to ports and files in a sandbox, and to consoles.

use std::time::Duration;

use bytes::Bytes;
use prism_api::{ApiRequest, BODY_MAX, routes};
use prism_types::{Endpoint, InstanceId};
use serde_json::{Value, json};

use crate::{ByteStream, Client, Result};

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
    let request = routes::ChannelOpen.at(sandbox_id).any_json(&endpoint);
    let view = client.call(request.extra_timeout(CHANNEL_TIMEOUT)).await?;
    Ok(view.id.map(|id| Channel {
        client: client.clone(),
        owner: sandbox_id.to_owned(),
        instance: None,
        id,
    }))
}

impl Client {
    /// Opens a channel to an endpoint in a sandbox.
    pub async fn channel(&self, id: &str, endpoint: Endpoint) -> Result<Channel> {
        let endpoint = match endpoint {
            Endpoint::Connect(port) => json!({"connect": port}),
            Endpoint::Listen(port) => json!({"listen": port}),
            Endpoint::Pack(paths) => json!({"pack": paths}),
            Endpoint::Unpack(path) => json!({"unpack": path}),
            Endpoint::Files(kind) => json!({"files": kind}),
            Endpoint::File(..) => {
                return Err(self.protocol("use `routes::FileGet` to read a single file".to_owned()));
            }
        };
        open(self, id, endpoint)
            .await?
            .ok_or_else(|| self.protocol("the channel has no id".to_owned()))
    }

    /// Attaches to a serial console. `instance` is an ID or a slot; the lowest slot by default.
    ///
    /// # Errors
    /// If the instance is not running or has no console, or the request fails.
    pub async fn console(&self, name: &str, instance: Option<&str>) -> Result<Channel> {
        let request = routes::WorkloadConsoleOpen
            .at(name)
            .maybe("instance", instance);
        let view = self.call(request.extra_timeout(CHANNEL_TIMEOUT)).await?;
        Ok(Channel {
            client: self.clone(),
            owner: name.to_owned(),
            instance: Some(view.instance),
            id: view.id,
        })
    }
}

impl Channel {
    /// Addresses this channel with the route for its kind.
    fn request<B, R>(
        &self,
        sandbox: ApiRequest<B, R>,
        console: ApiRequest<B, R>,
    ) -> ApiRequest<B, R> {
        let route = self
            .instance
            .map_or(sandbox, |id| console.query("instance", id));
        route.at(&self.owner).at(&self.id)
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
        let request = self.request(routes::ChannelRead, routes::WorkloadConsoleRead);
        self.client.stream(request).await
    }

    /// Writes all of `data`, however slowly the remote end reads. `last` sends EOF.
    ///
    /// # Errors
    /// Fails if the remote end stops accepting data. [`Channel::close`] returns the cause.
    pub async fn write(&self, mut data: Bytes, last: bool) -> Result<()> {
        loop {
            let chunk = data.slice(..data.len().min(BODY_MAX));
            let request = self
                .request(routes::ChannelWrite, routes::WorkloadConsoleWrite)
                .flag("eof", last && chunk.len() == data.len())
                .bytes(chunk.into())
                .extra_timeout(CHANNEL_TIMEOUT);
            let accepted = self.client.call(request).await?;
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
        let request = self.request(routes::ChannelClose, routes::WorkloadConsoleClose);
        self.client
            .call(request.extra_timeout(CHANNEL_TIMEOUT))
            .await
    }
}
