//! API calls for tokens, events, explanations, images and health.

use hyper::Method;
use prism_api::{
    AuditCheck, EventView, ExplainView, HealthView, ImageLoad, ImageView, NamespaceView, Page,
    Quota, TokenCreate, TokenCreated, TokenView,
};

use crate::stream::{ByteStream, EventStream};
use crate::transport::Call;
use crate::url::Target;
use crate::{Client, ClientError, Result};

const TOKENS: &str = "/api/v1/tokens";
const NAMESPACES: &str = "/api/v1/namespaces";
const EVENTS: &str = "/api/v1/events";
const IMAGES: &str = "/api/v1/images";

/// Filters for listing events.
#[derive(Clone, Debug, Default)]
pub struct EventsQuery {
    /// Only events after this sequence number.
    pub since: Option<u64>,
    /// Only events about this ID.
    pub subject: Option<String>,
    /// Only events in this namespace.
    pub namespace: Option<String>,
    /// Only events of this kind or family of kinds.
    pub kind: Option<String>,
    /// Maximum number of events per response.
    pub limit: Option<u32>,
}

impl EventsQuery {
    fn target(&self) -> Target {
        Target::new(EVENTS)
            .maybe("since", self.since)
            .maybe("subject", self.subject.as_ref())
            .maybe("namespace", self.namespace.as_ref())
            .maybe("kind", self.kind.as_ref())
            .maybe("limit", self.limit)
    }
}

/// A live event stream that resumes after the last received event if the connection is lost.
#[derive(Debug)]
pub struct Events {
    client: Client,
    query: EventsQuery,
    stream: EventStream,
    /// The last event ID. Sent on reconnect, so that a subject name keeps referring to the same object.
    last_id: Option<u64>,
}

impl Events {
    /// Waits for the next event. The stream only ends with an error.
    pub async fn next(&mut self) -> Result<EventView> {
        loop {
            match self.stream.next().await {
                Ok(Some(event)) => {
                    self.last_id = Some(event.seq);
                    return Ok(event);
                }
                Ok(None) | Err(ClientError::Lost { .. }) => {
                    self.last_id = self.last_id.max(self.stream.resume_id);
                    self.query.since = self.query.since.max(self.last_id);
                    self.stream = open(&self.client, &self.query, self.last_id).await?;
                }
                Err(e) => return Err(e),
            }
        }
    }
}

async fn open(client: &Client, query: &EventsQuery, last_id: Option<u64>) -> Result<EventStream> {
    let mut call = Call::get(query.target().flag("follow", true));
    call.headers
        .extend(last_id.map(|id| ("last-event-id", id.to_string())));
    let response = client.send(call).await?;
    Ok(EventStream::new(ByteStream::new(client.clone(), response)))
}

impl Client {
    /// Creates a token. Its secret is returned only in this response.
    pub async fn token_create(&self, body: &TokenCreate) -> Result<TokenCreated> {
        self.fetch(Call::post(Target::new(TOKENS)).json(body)?)
            .await
    }

    /// Lists one page of tokens.
    pub async fn tokens(&self, cursor: Option<&str>) -> Result<Page<TokenView>> {
        self.fetch(Call::get(Target::new(TOKENS).maybe("cursor", cursor)))
            .await
    }

    /// Revokes a token.
    pub async fn token_revoke(&self, id: &str) -> Result<()> {
        self.execute(Call::change(Method::DELETE, Target::new(TOKENS).push(id)))
            .await
    }

    /// Lists one page of namespaces, sorted by name.
    pub async fn namespaces(&self, cursor: Option<&str>) -> Result<Page<NamespaceView>> {
        let target = Target::new(NAMESPACES).maybe("cursor", cursor);
        self.fetch(Call::get(target)).await
    }

    /// Gets a namespace with its quota and usage.
    pub async fn namespace(&self, name: &str) -> Result<NamespaceView> {
        self.fetch(Call::get(Target::new(NAMESPACES).push(name)))
            .await
    }

    /// Creates a namespace, or replaces its quota.
    pub async fn namespace_put(&self, name: &str, quota: &Quota) -> Result<NamespaceView> {
        let call = Call::change(Method::PUT, Target::new(NAMESPACES).push(name));
        self.fetch(call.json(quota)?).await
    }

    /// Removes a namespace that has no active work.
    pub async fn namespace_remove(&self, name: &str) -> Result<()> {
        let target = Target::new(NAMESPACES).push(name);
        self.execute(Call::change(Method::DELETE, target)).await
    }

    /// Verifies the stored audit events.
    pub async fn events_verify(&self) -> Result<AuditCheck> {
        self.fetch(Call::get(Target::new(EVENTS).push("verify")))
            .await
    }

    /// Lists one page of events, oldest first.
    pub async fn events(&self, query: &EventsQuery) -> Result<Page<EventView>> {
        self.fetch(Call::get(query.target())).await
    }

    /// Opens a live event stream.
    pub async fn events_follow(&self, query: EventsQuery) -> Result<Events> {
        let stream = open(self, &query, None).await?;
        Ok(Events {
            last_id: None,
            client: self.clone(),
            query,
            stream,
        })
    }

    /// Explains the state of a job, task (`JOB.INDEX`), sandbox or node.
    pub async fn explain(&self, subject: &str) -> Result<ExplainView> {
        self.fetch(Call::get(Target::new("/api/v1/explain").push(subject)))
            .await
            .map(crate::with_candidate_causes)
    }

    /// Loads an image from a node's host file system.
    pub async fn image_load(&self, body: &ImageLoad) -> Result<ImageView> {
        let call = Call::post(Target::new(IMAGES))
            .json(body)?
            .extra_timeout(std::time::Duration::from_secs(600));
        self.fetch(call).await
    }

    /// Lists the images on connected nodes.
    pub async fn images(&self) -> Result<Page<ImageView>> {
        self.fetch(Call::get(Target::new(IMAGES))).await
    }

    /// Gets the server's liveness and readiness. A server that is not ready is not an error.
    pub async fn health(&self) -> Result<HealthView> {
        self.fetch(Call::get(Target::new("/health").flag("always", true)))
            .await
    }

    /// Gets the OpenAPI document.
    pub async fn openapi(&self) -> Result<serde_json::Value> {
        self.fetch(Call::get(Target::new("/openapi.json"))).await
    }
}
