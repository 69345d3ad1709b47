//! The harness's blocking API client. Each call names the server to use.

use std::future::Future;
use std::time::Duration;

use anyhow::{Context, Result};
use prism_api::{ApiRequest, NodeCounts, Page, PeerView, routes};
use prism_client::{Client, ClientError, TlsOptions};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

/// Addresses and credentials of the servers.
#[derive(Clone, Debug, Default)]
pub struct ClusterAccess {
    /// The servers' API URLs.
    pub urls: Vec<String>,
    /// The pinned fingerprint of the cluster's root certificate.
    pub pin: String,
    /// An administrator's token.
    pub token: String,
}

/// A blocking client for each server, for use by one thread.
#[derive(Debug)]
pub struct ClusterClient {
    runtime: Runtime,
    clients: Vec<Client>,
}

/// Default request timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// A namespace that only the harness writes to.
const PROBE_NAMESPACE: &str = "probe";

impl ClusterClient {
    /// Creates a client with the default timeout.
    ///
    /// # Errors
    /// Fails if the runtime cannot start or an address is invalid.
    pub fn new(access: &ClusterAccess) -> Result<Self> {
        Self::with_timeout(access, REQUEST_TIMEOUT)
    }

    /// Creates a client with the given request timeout.
    ///
    /// # Errors
    /// See [`Self::new`].
    pub fn with_timeout(access: &ClusterAccess, timeout: Duration) -> Result<Self> {
        let tls = TlsOptions {
            pin: Some(access.pin.clone()),
            ..TlsOptions::default()
        };
        let client = |url: &String| Client::with_tls(url, Some(&access.token), timeout, &tls);
        let clients = access.urls.iter().map(client).collect::<Result<_, _>>()?;
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        Ok(Self { runtime, clients })
    }

    /// How many servers there are.
    pub fn servers(&self) -> usize {
        self.clients.len()
    }

    /// Sends a request to one server.
    pub fn request<B, R>(
        &self,
        server: usize,
        request: ApiRequest<B, R>,
    ) -> Result<Value, ClientError> {
        self.runtime.block_on(self.clients[server].request(request))
    }

    /// Fetches all recorded results of a job.
    pub fn results(&self, server: usize, job: &str) -> Result<Vec<Value>> {
        self.runtime.block_on(async {
            let mut results = self.clients[server].job_results(job, None, false).await?;
            let mut all = Vec::new();
            while let Some(task) = results.next().await? {
                all.push(serde_json::to_value(task)?);
            }
            Ok(all)
        })
    }

    /// Fetches a server's Prometheus metrics.
    pub fn metrics(&self, server: usize) -> Result<String> {
        self.runtime.block_on(async {
            let mut body = self.clients[server].stream(routes::Metrics).await?;
            let mut text = Vec::new();
            while let Some(part) = body.next().await? {
                text.extend_from_slice(&part);
            }
            Ok(String::from_utf8(text)?)
        })
    }

    /// Tries each server in turn and returns the first successful response.
    fn try_each<T, F>(&self, call: impl Fn(Client) -> F) -> Result<T>
    where
        F: Future<Output = prism_client::Result<T>>,
    {
        let mut last = None;
        for client in &self.clients {
            match self.runtime.block_on(call(client.clone())) {
                Ok(response) => return Ok(response),
                Err(e) => last = Some(e),
            }
        }
        Err(last.context("there is a server")?.into())
    }

    /// Sends a request to the first server that accepts it.
    pub fn call<B: Clone, R: Clone + DeserializeOwned>(
        &self,
        request: ApiRequest<B, R>,
    ) -> Result<R> {
        let request = &request;
        self.try_each(|c| async move { c.call(request.clone()).await })
    }

    /// Reads every page of a list.
    pub fn list<T: Clone + DeserializeOwned>(
        &self,
        request: ApiRequest<(), Page<T>>,
    ) -> Result<Vec<T>> {
        let request = &request;
        self.try_each(|c| async move { c.list(request.clone()).await })
    }

    /// Lists the servers as the leader sees them.
    ///
    /// # Errors
    /// Fails if no server responds successfully.
    pub fn peers(&self) -> Result<Vec<PeerView>> {
        self.list(routes::PeerList)
    }

    /// Counts the nodes by state.
    ///
    /// # Errors
    /// Fails if no server responds successfully.
    pub fn nodes(&self) -> Result<NodeCounts> {
        Ok(self.call(routes::ClusterGet)?.nodes)
    }

    /// Stops scheduling work on a node.
    pub fn cordon(&self, node: &str) -> Result<()> {
        self.try_each(|c| async move { c.call(routes::NodeCordon.at(node)).await })?;
        Ok(())
    }

    /// Writes a new value through one server, to test that it accepts writes.
    pub fn probe(&self, server: usize) -> Result<()> {
        let now = std::time::UNIX_EPOCH.elapsed()?;
        let quota = json!({"instances": now.as_millis() as u64 % 1_000_000_000});
        self.request(
            server,
            routes::NamespacePut.at(PROBE_NAMESPACE).any_json(&quota),
        )?;
        Ok(())
    }

    /// Each server's health response or error, for diagnostics.
    pub fn health(&self) -> Vec<String> {
        let all = self.clients.iter().map(|client| {
            let response = self.runtime.block_on(client.request(routes::Health));
            match response {
                Ok(view) => format!("{}: {view}", client.address()),
                Err(e) => format!("{}: {e}", client.address()),
            }
        });
        all.collect()
    }
}
