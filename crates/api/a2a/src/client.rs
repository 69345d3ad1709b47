//! Calls the API's task routes for one caller and type.

use std::time::Duration;

use axum::http::HeaderValue;
use axum::response::Response;
use prism_api::agent::{AgentTaskAnswer, AgentTaskBody, AgentTaskView, AgentTypeCard};
use prism_api::{ApiRequest, ApiTransport, routes};
use prism_frontend::{ApiClient, ApiConnection, ApiError};
use prism_types::Backoff;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use crate::address::TypeAddress;
use crate::error::{RpcError, RpcResult};

/// Long enough for the election of a new leader.
const RETRY_WINDOW: Duration = Duration::from_secs(30);
const RETRY_BACKOFF: Backoff = Backoff::from_millis(50, 1000);
/// Each poll checks the token again.
const POLL_WAIT: Duration = Duration::from_secs(30);

/// Every route of this client is idempotent, so it repeats requests while the leader is away.
#[derive(Clone)]
pub(crate) struct TaskClient {
    api: ApiClient,
    address: TypeAddress,
}

impl TaskClient {
    pub fn new(api: ApiConnection, address: TypeAddress, token: Option<HeaderValue>) -> Self {
        let api = ApiClient::new(api).with_header("authorization", token);
        Self { api, address }
    }

    pub async fn authenticate(&self) -> RpcResult<()> {
        self.exchange(routes::CallerGet.untyped()).await?;
        Ok(())
    }

    pub async fn card(&self) -> RpcResult<AgentTypeCard> {
        Ok(self.call(self.of_type(routes::AgentTypeCardGet)).await?)
    }

    pub async fn create(&self, body: &AgentTaskBody) -> RpcResult<AgentTaskView> {
        let request = self.of_type(routes::AgentTaskCreate).exact_json(body);
        Ok(self.call(request).await?)
    }

    pub async fn get(&self, task: &str) -> RpcResult<AgentTaskView> {
        let view = self.call(self.of_type(routes::AgentTaskGet).at(task)).await;
        view.map_err(|error| RpcError::of_task(error, task))
    }

    /// Returns once the task has finished, needs input or is blocked, or else after a while.
    pub async fn poll(&self, task: &str) -> RpcResult<AgentTaskView> {
        let request = self.of_type(routes::AgentTaskGet).at(task);
        let request = request.waiting(POLL_WAIT).flag("until_blocked", true);
        let view = self.call(request).await;
        view.map_err(|error| RpcError::of_task(error, task))
    }

    pub async fn cancel(&self, task: &str) -> Result<AgentTaskView, ApiError> {
        let request = self.of_type(routes::AgentTaskCancel).at(task);
        self.call(request).await
    }

    pub async fn answer(
        &self,
        task: &str,
        answer: &AgentTaskAnswer,
    ) -> Result<AgentTaskView, ApiError> {
        let request = self.of_type(routes::AgentTaskApprove).at(task);
        self.call(request.json(answer)).await
    }

    pub async fn open_feed(&self, task: &str) -> RpcResult<Response> {
        let request = self.of_type(routes::AgentTaskFeed).at(task).untyped();
        let mut retries = RetrySchedule::default();
        loop {
            let error = match self.api.open(request.clone()).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let paused = retries.pause(error).await;
            paused.map_err(|error| RpcError::of_task(error, task))?;
        }
    }

    /// Fills in the type and its namespace.
    pub fn of_type<B, R>(&self, route: ApiRequest<B, R>) -> ApiRequest<B, R> {
        let TypeAddress { namespace, name } = &self.address;
        route.at(name.as_str()).query("namespace", namespace)
    }

    pub async fn call<B, R: DeserializeOwned>(
        &self,
        request: ApiRequest<B, R>,
    ) -> Result<R, ApiError> {
        let body = self.exchange(request.untyped()).await?;
        serde_json::from_slice(&body).map_err(ApiError::unreadable)
    }

    async fn exchange(&self, request: ApiRequest) -> Result<Vec<u8>, ApiError> {
        let mut retries = RetrySchedule::default();
        loop {
            match self.api.exchange(request.clone()).await {
                Ok(body) => return Ok(body),
                Err(error) => retries.pause(error).await?,
            }
        }
    }
}

#[derive(Default)]
struct RetrySchedule {
    first_failure: Option<Instant>,
    count: u32,
}

impl RetrySchedule {
    /// Waits for the next attempt, or returns the error if there should be none.
    async fn pause(&mut self, error: ApiError) -> Result<(), ApiError> {
        // An error without a body is a response that broke off.
        let is_temporary =
            error.status.is_server_error() && error.body.as_ref().is_none_or(|it| it.retryable);
        let since = self.first_failure.get_or_insert_with(Instant::now);
        if !is_temporary || since.elapsed() >= RETRY_WINDOW {
            return Err(error);
        }
        sleep(RETRY_BACKOFF.delay(self.count)).await;
        self.count += 1;
        Ok(())
    }
}
