//! Handlers for `/webhooks`: URLs that receive a namespace's events.

use axum::body::Body;
use axum::http::Response;
use prism_api::{EventView, WebhookBody, WebhookTested, WebhookView};
use prism_gateway::resources::events;
use prism_gateway::service::{ApiError, ApiRequest, ApiResult, App, Caller, list, response};
use prism_state::{AccessCommand, Command, Subject, WebhookRecord};
use prism_types::{Id, Name, Noun, Reason, Verb};

use crate::message;

const DEFAULT_EVENTS: [&str; 5] = [
    "job.completed",
    "job.partially_completed",
    "job.failed",
    "job.cancelled",
    "sandbox.failed",
];
/// The event families that belong to a namespace.
const NAMESPACED_FAMILIES: [&str; 12] = [
    "job",
    "task",
    "sweep",
    "pipeline",
    "schedule",
    "agent",
    "sandbox",
    "workload",
    "instance",
    "secret",
    "condition",
    "namespace",
];
const READ_ONLY_FIELDS: &[&str] = &[
    "name",
    "namespace",
    "owner",
    "paused",
    "updated",
    "delivered",
    "pending",
    "dropped",
    "last_error",
];
/// Maximum size of a definition, in bytes. It is small because the record is rewritten after each delivery.
const BODY_MAX: usize = 8 << 10;

fn view(hook: &WebhookRecord) -> WebhookView {
    let WebhookRecord {
        name,
        namespace,
        url,
        events,
        labels,
        owner,
        updated,
        progress,
        ..
    } = hook.clone();
    WebhookView {
        name,
        namespace,
        url,
        events,
        labels,
        owner,
        updated,
        secret: None,
        paused: hook.paused.then_some(true),
        delivered: progress.delivered,
        pending: progress.pending.len() as u64,
        dropped: progress.dropped,
        last_error: progress.last_error,
    }
}

fn invalid_field(field: &str, why: impl std::fmt::Display) -> ApiError {
    ApiError::invalid(format!("{field}: {why}")).detail("field", field)
}

async fn namespace_and_name(app: &App, request: &ApiRequest) -> ApiResult<(Name, Name)> {
    Ok((
        app.namespace(request).await?,
        request
            .param("name")?
            .parse()
            .map_err(|why| invalid_field("name", why))?,
    ))
}

async fn find(app: &App, request: &ApiRequest) -> ApiResult<WebhookRecord> {
    let (namespace, name) = namespace_and_name(app, request).await?;
    let found = app
        .control
        .read(|s| s.webhook(&namespace, &name).cloned())
        .await;
    found.ok_or_else(|| {
        ApiError::not_found(format!(
            "there is no webhook {name} in namespace {namespace}"
        ))
    })
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let filter = list::Filter::from_request(request)?;
    let mut hooks: Vec<_> = app
        .control
        .read(|s| {
            s.webhooks()
                .filter(|hook| filter.matches(&hook.labels, &hook.namespace))
                .map(view)
                .collect()
        })
        .await;
    let key = |hook: &WebhookView| format!("{}.{}", hook.namespace, hook.name);
    hooks.sort_by_key(key);
    response::json(&list::paginate(request, hooks, "w", key)?)
}

pub(crate) async fn get(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    response::json(&view(&find(app, request).await?))
}

fn kinds(requested: Option<Vec<String>>) -> ApiResult<Vec<String>> {
    let requested = requested.unwrap_or_else(|| DEFAULT_EVENTS.map(str::to_owned).into());
    let kinds: Vec<_> = requested
        .iter()
        .map(|kind| events::check_kind(kind).map_err(|why| why.detail("field", "events")))
        .collect::<ApiResult<_>>()?;
    if kinds == ["sweep"] {
        return Err(invalid_field(
            "events",
            "sweeps report completion as job events: use job, job.completed, or a specific kind such as sweep.extended",
        ));
    }
    match !kinds.is_empty()
        && kinds
            .iter()
            .all(|kind| NAMESPACED_FAMILIES.contains(&kind.split('.').next().unwrap_or_default()))
    {
        true => Ok(kinds),
        false => Err(invalid_field(
            "events",
            format!(
                "expected one or more namespaced event kinds: {}",
                NAMESPACED_FAMILIES.join(", ")
            ),
        )),
    }
}

/// Checks that the caller may send events to `url`. Returns whether private addresses are allowed.
async fn authorize_destination(app: &App, request: &ApiRequest, url: &str) -> ApiResult<bool> {
    let can_read = |by: &&Caller| {
        [Noun::Events, Noun::Jobs]
            .iter()
            .all(|noun| by.scope.allows(*noun, Verb::Read))
    };
    let caller = request.caller.as_ref().filter(can_read);
    caller.ok_or_else(|| {
        ApiError::new(
            Reason::Forbidden,
            "webhooks send event and job data, which this token may not read",
        )
    })?;
    if !url::Url::parse(url).is_ok_and(|url| matches!(url.scheme(), "http" | "https")) {
        return Err(invalid_field(
            "url",
            "expected a URL that starts with https:// or http://",
        ));
    }
    let allow_private = app.control.read(|s| request.may_reach_private(s)).await;
    if !allow_private && let Err(why) = message::destination(url, false).await {
        let why = format!(
            "url: {why}; use an operator's token for all namespaces, or a token created with --allow private-network"
        );
        return Err(ApiError::new(Reason::Forbidden, why).detail("field", "url"));
    }
    Ok(allow_private)
}

pub(crate) async fn put(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    if request.body.len() > BODY_MAX {
        return Err(ApiError::invalid(format!(
            "a webhook definition must be at most {BODY_MAX} bytes"
        )));
    }
    let (namespace, name) = namespace_and_name(app, request).await?;
    let body = request.json_without::<WebhookBody>(READ_ONLY_FIELDS)?;
    if let Some(requested) = request.json::<serde_json::Value>()?["namespace"].as_str()
        && requested != namespace.as_str()
        && request.query.text("namespace").is_none()
    {
        return Err(invalid_field(
            "namespace",
            "pass it in the query string, as ?namespace=NAME",
        ));
    }
    // Validate the labels, because an invalid one would filter out every event.
    prism_spec::parse_sandbox_wire(&response::line(&serde_json::json!({"labels": body.labels})))?;
    let events = kinds(body.events)?;
    let allow_private = authorize_destination(app, request, &body.url).await?;

    let secret_name = message::secret_name(&name);
    let key = match (&body.secret, find(app, request).await) {
        (Some(secret), _) => message::decode_secret(secret).ok_or_else(|| {
            invalid_field(
                "secret",
                "expected whsec_ followed by 24 to 64 bytes in base64; omit it to generate a secret",
            )
        })?,
        (None, Ok(old)) => app
            .control
            .unseal(&namespace, &secret_name, &old.sealed)
            .await
            .map_err(|why| {
                invalid_field(
                    "secret",
                    format!("{why}, in this field or with --secret-file"),
                )
            })?,
        (None, Err(_)) => [(); 2]
            .map(|()| app.control.new_id_parts().1.to_le_bytes())
            .concat(),
    };
    let sealed = app.control.seal(&namespace, &secret_name, &key).await?;
    let (ms, entropy) = app.control.new_id_parts();
    let record = WebhookRecord {
        namespace,
        name,
        id: Id::new(ms, entropy),
        url: body.url,
        events,
        labels: body.labels.unwrap_or_default(),
        sealed,
        allow_private,
        owner: request
            .caller
            .as_ref()
            .map(|by| by.name.clone())
            .unwrap_or_default(),
        updated: app.control.now(),
        progress: Default::default(),
        owner_token: None,
        paused: false,
    };

    let command = Command::Access(AccessCommand::SetWebhook(Box::new(record)));
    app.propose(request, command).await?;
    response::json(&WebhookView {
        secret: Some(message::encode_secret(&key)),
        ..view(&find(app, request).await?)
    })
}

pub(crate) async fn remove(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (namespace, name) = namespace_and_name(app, request).await?;
    app.propose(
        request,
        Command::Access(AccessCommand::RemoveWebhook(namespace, name)),
    )
    .await?;
    Ok(response::no_content())
}

pub(crate) async fn test(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let hook = find(app, request).await?;
    if hook.paused {
        let message = format!(
            "webhook {} is paused; check its URL, then resume it with `prismctl webhook set`",
            hook.name
        );
        return Err(ApiError::new(Reason::WrongState, message));
    }
    // Run one test per webhook at a time, because each holds a thread.
    let _guard = app.locks.turn(format!("test {}", hook.id)).await;
    let event = EventView {
        seq: 0,
        at: app.control.now(),
        kind: "webhook.test".to_owned(),
        subject: hook.name.to_string(),
        resource: None,
        message: "test event".to_owned(),
        reason: None,
        namespace: Some(hook.namespace.clone()),
        audit: None,
    };
    // Even a failed delivery may have reached the endpoint, so every attempt is audited.
    let attempt = async { Ok(message::send(app, &hook, event).await) };
    let subject = Subject::Namespace(hook.namespace.clone());
    let sent = app.on_node(request, subject, attempt).await?;
    let error = sent.err().map(|failure| failure.to_string());
    response::json(&WebhookTested {
        delivered: error.is_none(),
        error,
    })
}
