//! Creates sandboxes.

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use prism_api::{SandboxView, routes};
use prism_types::{InstanceState, Labels, Reason};
use serde::Deserialize;
use serde_json::{Value, json};

use super::network::{NetworkConfig, refuse_set};
use super::seconds::Seconds;
use super::{Settings, end_cause, view};
use crate::auth::Account;
use crate::context::{header, json_response, read_json, with_idempotency_key};
use crate::error::{Error, Result};
use crate::templates::{self, Template};

pub(crate) const DEFAULT_CPUS: u32 = 1;
pub(crate) const DEFAULT_MEMORY_MIB: u64 = 512;
/// The metadata key that sets `pause.idle`, for which the SDKs have no option.
const IDLE_KEY: &str = "prism_pause_idle";
/// With the native API's own 10 seconds, this stays below the SDKs' request timeout.
const START_WAIT: &str = "40s";
/// A shorter wait does not justify another request.
const QUEUE_TIME_IGNORED_MS: u64 = 5_000;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewSandbox {
    #[serde(rename = "templateID")]
    template_id: String,
    timeout: Option<Seconds>,
    cpu_count: Option<u32>,
    #[serde(rename = "memoryMB")]
    memory_mb: Option<u64>,
    auto_pause: Option<bool>,
    auto_pause_memory: Option<bool>,
    auto_resume: Option<AutoResume>,
    paused_retention_seconds: Option<Seconds>,
    #[serde(rename = "allow_internet_access")]
    allow_internet_access: Option<bool>,
    network: Option<NetworkConfig>,
    metadata: Option<Labels>,
    env_vars: Option<Labels>,
    #[serde(flatten)]
    other: Value,
}

#[derive(Debug, Deserialize)]
struct AutoResume {
    enabled: bool,
}

impl NewSandbox {
    fn into_spec(self, account: &Account, mut template: Template) -> Result<Value> {
        template.cpu_count = self.cpu_count.or(template.cpu_count);
        template.memory_mb = self.memory_mb.or(template.memory_mb);
        template.env.extend(self.env_vars.unwrap_or_default());
        let network = self.network.unwrap_or_default();
        let mut spec = native_spec(account, &template);
        spec["timeout"] = self.timeout.unwrap_or_default().native().into();
        spec["network"] = network.egress_rules(self.allow_internet_access)?.into();
        spec["pause"] = json!({
            "on_timeout": self.auto_pause.unwrap_or(false),
            "wake": self.auto_resume.is_some_and(|resume| resume.enabled),
            "retention": self.paused_retention_seconds.map(Seconds::native),
        });
        // An older leader refuses the field.
        if self.auto_pause_memory == Some(false) {
            spec["pause"]["discard_memory"] = true.into();
        }
        if let Some(idle) = self.metadata.as_ref().and_then(|it| it.get(IDLE_KEY)) {
            spec["pause"]["idle"] = idle.as_str().into();
            if spec["pause"]["wake"] == false {
                spec["pause"]["wake"] = Value::Null;
            }
        }
        let settings = Settings {
            has_default_memory: template.memory_mb.is_none(),
            template: template.id,
            build: template.build,
            alias: template.alias,
            metadata: self.metadata.unwrap_or_default(),
            user: template.user,
            workdir: template.workdir,
            public_ports: network.allow_public_traffic.unwrap_or(true),
            mask_request_host: network.mask_request_host,
        };
        spec["annotations"] = settings.annotations();
        Ok(spec)
    }
}

pub(super) async fn create(account: Account, headers: HeaderMap, body: Body) -> Result<Response> {
    let new: NewSandbox = read_json(body).await?;
    if new.timeout.is_some_and(|timeout| timeout.0.0 == 0) {
        return Err(Error::invalid("`timeout` must be greater than zero"));
    }
    refuse_set(&new.other, &["mcp", "iam", "volumeMounts"])?;
    let resumes = new
        .auto_resume
        .as_ref()
        .is_some_and(|resume| resume.enabled);
    if resumes && new.auto_pause_memory == Some(false) {
        return Err(Error::invalid(
            "`autoResume` needs a pause that keeps memory; use the mode `full`",
        ));
    }
    let template = templates::resolve(&account, &new.template_id).await?;
    let states_memory = new.memory_mb.or(template.memory_mb).is_some();
    let spec = new.into_spec(&account, template.clone())?;
    let mut newer = spec.clone();
    // Clients can add network rules to any running sandbox, even one that started without any.
    newer["network_updates"] = true.into();
    if !states_memory && !account.config.microvm {
        newer["reserve"] = json!({"memory": prism_spec::limits::SANDBOX_RESERVE_DEFAULT});
    }
    let key = header(&headers, "idempotency-key");
    let sandbox = match launch(&account, &newer, key).await {
        // An older leader refuses both fields.
        Err(error) if is_unknown_field(&error) => launch(&account, &spec, key).await?,
        result => result?,
    };
    refund_queue_time(&account, &sandbox, &spec).await;
    // A repeated request can return a sandbox that has been paused since.
    if sandbox.paused_at.is_none()
        && let Err(error) = templates::start(&account.api, &template, sandbox.id).await
    {
        discard(&account, &sandbox).await;
        return Err(error);
    }
    Ok(json_response(
        StatusCode::CREATED,
        &view::connection(&account, &sandbox),
    ))
}

/// The native request for a sandbox of `template`, with this API's defaults.
pub(crate) fn native_spec(account: &Account, template: &Template) -> Value {
    json!({
        "namespace": account.namespace,
        "image": template.image,
        "snapshot": template.snapshot,
        "isolation": account.config.microvm.then_some("microvm"),
        "user": template.user,
        "workdir": template.workdir,
        "env": template.env,
        "network": ["internet"],
        "resources": {
            "cpu": template.cpu_count.unwrap_or(DEFAULT_CPUS),
            "memory": format!("{}Mi", template.memory_mb.unwrap_or(DEFAULT_MEMORY_MIB)),
        },
    })
}

/// E2B counts the lifetime from the start, and the native API from the request.
async fn refund_queue_time(account: &Account, sandbox: &SandboxView, spec: &Value) {
    let waited = sandbox
        .started
        .map(|started| started.since(sandbox.created));
    if let Some(lifetime) = spec["timeout"].as_str()
        && waited.is_some_and(|waited| waited.0 > QUEUE_TIME_IGNORED_MS)
    {
        let request = super::set_lifetime(lifetime).query("at_least", true);
        if let Err(error) = request.at(sandbox.id.to_string()).call(&account.api).await {
            tracing::debug!(sandbox = %sandbox.id, %error, "cannot extend a sandbox that was queued");
        }
    }
}

/// Errors about the value of a known field name that field.
fn is_unknown_field(error: &Error) -> bool {
    let native = error.native.as_ref();
    error.status == StatusCode::BAD_REQUEST
        && native.is_some_and(|native| native.details["field"].is_null())
}

/// Creates a native sandbox and waits until it runs.
pub(crate) async fn launch(
    account: &Account,
    spec: &Value,
    key: Option<&str>,
) -> Result<SandboxView> {
    let request = with_idempotency_key(routes::SandboxCreate.query("fit", true), key);
    await_running(account, request.any_json(spec).call(&account.api).await?).await
}

/// Removes a sandbox that does not start, because the client never learns its ID.
pub(crate) async fn await_running(
    account: &Account,
    mut sandbox: SandboxView,
) -> Result<SandboxView> {
    if matches!(
        sandbox.status,
        InstanceState::Pending | InstanceState::Starting
    ) {
        sandbox = routes::SandboxGet
            .at(sandbox.id.to_string())
            .query("wait", START_WAIT)
            .call(&account.api)
            .await?;
    }
    if sandbox.status == InstanceState::Running || sandbox.paused_at.is_some() {
        return Ok(sandbox);
    }
    // A repeated request can return a sandbox that has run and holds the client's files.
    if sandbox.started.is_none() {
        discard(account, &sandbox).await;
    }
    let expired_in_queue = sandbox.started.is_none() && sandbox.reason == Some(Reason::Expired);
    if let Some(cause) = end_cause(&sandbox).filter(|_| !expired_in_queue) {
        return Err(Error::internal(format!(
            "the sandbox did not start: {cause}"
        )));
    }
    let cause = sandbox
        .message
        .as_deref()
        .unwrap_or("its node is still preparing it");
    Err(Error::new(
        StatusCode::SERVICE_UNAVAILABLE,
        format!("the sandbox did not start in time: {cause}"),
    ))
}

async fn discard(account: &Account, sandbox: &SandboxView) {
    let request = routes::SandboxDelete.at(sandbox.id.to_string());
    if let Err(error) = request.call(&account.api).await {
        tracing::debug!(sandbox = %sandbox.id, %error, "cannot remove a sandbox that did not start");
    }
}
