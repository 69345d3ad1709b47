//! API calls for stacks.

use std::time::Duration;

use hyper::Method;
use prism_api::{Page, StackApplied, StackBinds, StackBody, StackPlan, StackView, StackWebhook};

use crate::transport::Call;
use crate::url::Target;
use crate::{Client, ListQuery, Result};

const STACKS: &str = "/api/v1/stacks";
/// Time that the server may spend on checkouts and images, in addition to the client's timeout.
const PREPARE_WAIT: Duration = Duration::from_secs(60);

/// API calls for stacks. Each fails if the server refuses the request or is unreachable.
#[derive(Clone, Copy, Debug)]
pub struct Stacks<'a> {
    client: &'a Client,
    accepts_data_loss: bool,
}

impl Client {
    /// API calls for stacks.
    pub fn stacks(&self) -> Stacks<'_> {
        Stacks {
            client: self,
            accepts_data_loss: false,
        }
    }
}

fn stack(name: &str) -> Target {
    Target::new(STACKS).push(name)
}

impl Stacks<'_> {
    /// Allows changes that lose stored data as a side effect.
    #[must_use]
    pub fn accept_data_loss(self, accepts_data_loss: bool) -> Self {
        Self {
            accepts_data_loss,
            ..self
        }
    }

    fn with_consent(&self, target: Target) -> Target {
        target.flag("accept_data_loss", self.accepts_data_loss)
    }

    /// Creates or updates a stack, without waiting for its services. `fit` refuses a stack that no
    /// current node could run. Repeat the call while [`crate::ClientError::is_image_pulling`].
    pub async fn apply(&self, name: &str, body: &StackBody, fit: bool) -> Result<StackApplied> {
        let call = Call::change(
            Method::PUT,
            self.with_consent(stack(name).query("fit", fit)),
        )
        .json(body)?;
        self.client.fetch(call.extra_timeout(PREPARE_WAIT)).await
    }

    /// Returns the changes that [`Self::apply`] would make. Can also report an unfinished pull.
    pub async fn plan(&self, name: &str, body: &StackBody, fit: bool) -> Result<StackPlan> {
        let call = Call::post(stack(name).push("plan").query("fit", fit)).json(body)?;
        self.client.fetch(call.extra_timeout(PREPARE_WAIT)).await
    }

    /// Returns the relative binds that need no upload. Older servers respond with `not_found`.
    pub async fn binds(&self, name: &str, body: &StackBody) -> Result<StackBinds> {
        let call = Call::post(stack(name).push("binds")).json(body)?;
        self.client.fetch(call.extra_timeout(PREPARE_WAIT)).await
    }

    /// Deploys the latest commit of a stack that came from Git. Can also report an unfinished pull.
    pub async fn redeploy(&self, name: &str) -> Result<StackApplied> {
        let call = Call::post(self.with_consent(stack(name).push("redeploy")));
        self.client.fetch(call.extra_timeout(PREPARE_WAIT)).await
    }

    /// Returns one page of stacks.
    pub async fn list(&self, query: &ListQuery) -> Result<Page<StackView>> {
        self.client.fetch(Call::get(query.target(STACKS))).await
    }

    /// Returns a stack with its services.
    pub async fn get(&self, name: &str) -> Result<StackView> {
        self.client.fetch(Call::get(stack(name))).await
    }

    /// Returns the stack once it differs from `seen`, or after `wait` (at most 10 minutes).
    pub async fn next_change(&self, seen: &StackView, wait: Duration) -> Result<StackView> {
        let target = stack(&seen.name)
            .query("namespace", &seen.namespace)
            .query("wait", format!("{}ms", wait.as_millis()))
            .query("changed_since", &seen.change_token);
        self.client
            .fetch(Call::get(target).extra_timeout(wait))
            .await
    }

    /// Returns the path and secret of the push webhook.
    pub async fn webhook(&self, name: &str) -> Result<StackWebhook> {
        self.client
            .fetch(Call::get(stack(name).push("webhook")))
            .await
    }

    /// Starts deleting a stack and, with `volumes`, its volumes.
    pub async fn delete(&self, name: &str, volumes: bool) -> Result<StackView> {
        let target = stack(name).flag("volumes", volumes);
        self.client
            .fetch(Call::change(Method::DELETE, target))
            .await
    }
}
