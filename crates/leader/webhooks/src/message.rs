//! Signs and sends one message in the Standard Webhooks format, so existing libraries can verify
//! it.

use std::io;

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prism_api::{EventView, WebhookMessage};
use prism_background::{CallFailure, CallOutcome};
use prism_gateway::resources::{jobs, sandboxes, workloads};
use prism_gateway::service::{App, now};
use prism_http::{Destination, PostResponse};
use prism_state::{State, WebhookRecord};
use prism_types::{AgentId, Id, JobId, Name, PipelineId, ScheduleId};

const SECRET_PREFIX: &str = "whsec_";

pub(crate) fn encode_secret(key: &[u8]) -> String {
    format!("{SECRET_PREFIX}{}", STANDARD.encode(key))
}

pub(crate) fn decode_secret(secret: &str) -> Option<Vec<u8>> {
    STANDARD
        .decode(secret.strip_prefix(SECRET_PREFIX)?)
        .ok()
        .filter(|key| (24..=64).contains(&key.len()))
}

/// Returns the secret name under which a webhook's key is encrypted. It cannot collide with a user's secret.
pub(crate) fn secret_name(name: &Name) -> String {
    format!("of webhook {name}")
}

pub(crate) async fn destination(url: &str, allow_private: bool) -> io::Result<Destination> {
    let url = url::Url::parse(url).map_err(io::Error::other)?;
    prism_spawn::blocking(move || Destination::lookup(url, allow_private))
        .await
        .map_err(io::Error::other)?
}

/// The id of the job or sandbox that an event is about.
pub(crate) fn subject_of(event: &EventView) -> Option<Id> {
    event.subject.split('.').next()?.parse().ok()
}

/// Only 410 Gone counts as a refusal, because an endpoint that is being deployed can return any other status.
pub(crate) async fn send(app: &App, hook: &WebhookRecord, event: EventView) -> CallOutcome {
    let PostResponse {
        status,
        retry_after,
    } = post(app, hook, event).await?;
    let message = match status {
        200..300 => return Ok(()),
        300..400 => format!("the endpoint returned {status}, and redirects are not followed"),
        _ => format!("the endpoint returned {status}"),
    };
    let pause = retry_after
        .and_then(|header| prism_api::retry_after(&header, std::time::SystemTime::now()));
    Err(match status {
        410 => CallFailure::Refused(message),
        _ => CallFailure::Later(message, pause),
    })
}

async fn post(app: &App, hook: &WebhookRecord, event: EventView) -> CallOutcome<PostResponse> {
    let key = app
        .control
        .unseal(&hook.namespace, &secret_name(&hook.name), &hook.sealed)
        .await
        .map_err(CallFailure::later)?;
    let (id, body) = compose(app, hook, event)
        .await
        .map_err(CallFailure::later)?;
    let time = (now().0 / 1000).to_string();
    let signed = [format!("{id}.{time}.").as_bytes(), &body].concat();
    let signature = STANDARD.encode(hmac::sign(
        &hmac::Key::new(hmac::HMAC_SHA256, &key),
        &signed,
    ));
    let headers = [
        ("content-type", "application/json".to_owned()),
        ("webhook-id", id),
        ("webhook-timestamp", time),
        ("webhook-signature", format!("v1,{signature}")),
    ];
    let allow_private = app.control.read(|s| s.webhook_allows_private(hook)).await;
    let endpoint = destination(&hook.url, allow_private)
        .await
        .map_err(CallFailure::later)?;
    // Use a dedicated thread, because shutdown would wait for the runtime's blocking threads.
    let (sender, receiver) = tokio::sync::oneshot::channel();
    std::thread::Builder::new()
        .spawn(move || sender.send(endpoint.post(&headers, &body)))
        .map_err(CallFailure::later)?;
    let response = receiver.await.map_err(CallFailure::later)?;
    response.map_err(CallFailure::later)
}

/// The name of an agent, pipeline or schedule. Messages have no view of these.
fn other_name(state: &State, id: Id) -> Option<String> {
    let agent = state.agents().agent(AgentId(id));
    (agent.map(|it| it.name.to_string()))
        .or_else(|| Some(state.pipeline_run(PipelineId(id))?.name.to_string()))
        .or_else(|| Some(state.schedule(ScheduleId(id))?.name.to_string()))
}

/// Returns the message ID and body for an event.
async fn compose(
    app: &App,
    hook: &WebhookRecord,
    event: EventView,
) -> serde_json::Result<(String, Vec<u8>)> {
    let job = |s: &State| Some(jobs::view(s, s.job(JobId(subject_of(&event)?))?, false));
    let job = match app.control.read(job).await {
        Some(job) => Some(jobs::with_cause(app, job.clone()).await.unwrap_or(job)),
        None => subject_of(&event).and_then(|id| jobs::removed_view(app, id)),
    };
    let sandbox = |s: &State| {
        Some(sandboxes::view(
            s,
            s.sandbox(prism_types::InstanceId(subject_of(&event)?))?,
        ))
    };
    let sandbox = app.control.read(sandbox).await;
    let workload = |s: &State| {
        let id = subject_of(&event)?;
        workloads::view(s, prism_types::WorkloadId(id)).or_else(|| workloads::removed_view(app, id))
    };
    let workload = app.control.read(workload).await;
    let name = job
        .as_ref()
        .map(|job| &job.name)
        .or_else(|| sandbox.as_ref()?.name.as_ref())
        .or(workload.as_ref().map(|workload| &workload.name));
    let name = match name {
        Some(name) => Some(name.to_string()),
        None => {
            app.control
                .read(|s| other_name(s, subject_of(&event)?))
                .await
        }
    };
    // Include the time, because sequence numbers are reused after a restore.
    let id = format!("msg_{}_{}_{}", hook.id, event.seq, event.at.0);
    // Chat services render this text as markup, so it must not contain task output.
    let text = format!(
        "{}: {}",
        name.as_ref().unwrap_or(&event.subject),
        event.kind
    );
    let body = serde_json::to_vec(&WebhookMessage {
        event,
        job,
        sandbox,
        workload,
        text,
    })?;
    Ok((id, body))
}
