//! The connection to a server: request defaults, and conversion of client errors into CLI errors with advice.

use std::io::Write;
use std::sync::{Arc, Once};
use std::time::Duration;

use prism_api::{ApiRequest, ApiTransport, ExplainView, Route, routes};
use prism_client::{Client, ClientError};
pub use prism_local_runs::units::now;
use prism_types::{FailureCause, Fault, Outcome, Reason};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::exit::{Exit, Failure};
use crate::output::{CliOutput, exact_numbers};
use crate::settings::Target;

/// A connection to a server.
#[derive(Clone, Debug)]
pub struct Server {
    client: Client,
    target: Target,
    verbose: bool,
    namespace_warning: Arc<Once>,
    /// Whether this is the embedded node of a local run.
    pub is_embedded: bool,
    /// Whether the embedded node was started only to read a run, and executes nothing.
    pub is_read_only: bool,
    /// Whether the embedded node runs tasks unsandboxed because it cannot create sandboxes.
    pub runs_unsandboxed: bool,
    /// File in which a local run records why it is waiting, until its node gets a share of the machine.
    pub wait_file: Option<std::path::PathBuf>,
}

impl Server {
    /// Requests an explanation of the subject's state, adjusted for waiting or interrupted local runs.
    pub async fn explain(&self, subject: &str) -> Result<ExplainView, Failure> {
        typed(&self.explain_json(subject).await?)
    }

    /// Like [`Self::explain`], but keeps unknown fields.
    pub async fn explain_json(&self, subject: &str) -> Result<Value, Failure> {
        let mut response = self.request(routes::Explain.at(subject)).await?;
        let mut why = self
            .wait_file
            .as_ref()
            .and_then(|file| std::fs::read_to_string(file).ok());
        if self.is_read_only {
            let job = self.client.call(routes::JobGet.at(subject)).await.ok();
            let failure = job
                .and_then(|job| job.message)
                .map_or(String::new(), |message| format!("; {message}"));
            why = Some(format!("the run was interrupted{failure}"));
        }
        if let Some(why) =
            why.filter(|_| response["status"] == "QUEUED" || response["status"] == "RUNNING")
        {
            response["summary"] = why.into();
            response["advice"] = "".into();
            response["candidates"] = Value::Array(Vec::new());
        }
        Ok(response)
    }

    /// Creates the client without sending anything.
    ///
    /// # Errors
    /// Fails if the address or the TLS settings are invalid.
    pub fn new(target: &Target, timeout: Duration, out: &CliOutput) -> Result<Self, Failure> {
        let mut security = target.tls.read().map_err(|e| {
            let ca_file = std::env::var_os("PRISM_CA").map(std::path::PathBuf::from);
            let next = match ca_file
                .is_some_and(|ca| !ca.as_os_str().is_empty() && std::fs::read(ca).is_err())
            {
                true => {
                    "set PRISM_CA to a file with the root certificate, or set PRISM_PIN instead"
                }
                false => "prismctl context ls",
            };
            Failure::new(Exit::Usage, Fault::Contexts, e.to_string()).next(next)
        })?;
        if let Some(name) = target
            .context
            .clone()
            .filter(|_| target.tls.pin.is_some() || target.tls.ca.is_some())
        {
            let api = target.api.clone();
            let read = move || {
                let mut all = crate::context::load(&crate::context::path().ok()?).ok()?;
                all.contexts
                    .remove(&name)
                    .filter(|context| context.api == api)
            };
            // Reload the context's pin only if this command did not override the pin or CA file.
            let tls = &target.tls;
            if read().is_some_and(|saved| {
                saved.pin == tls.pin && (saved.pin.is_some() || saved.ca == tls.ca)
            }) {
                security.reload_pin = Some(Arc::new(move || read()?.pin));
            }
        }
        let token = target.token.as_deref();
        let mut client =
            Client::with_tls(&target.api, token, timeout, &security)?.with_notices(print_notice);
        if let Some(failover) = crate::known_servers::failover(target, print_notice) {
            client = client.with_failover(failover);
        }
        let client = client.in_namespace(target.namespace.as_ref().map(prism_types::Name::as_str));
        Ok(Self {
            client,
            target: target.clone(),
            verbose: out.verbose,
            namespace_warning: Arc::new(Once::new()),
            is_embedded: false,
            is_read_only: false,
            runs_unsandboxed: false,
            wait_file: None,
        })
    }

    /// Lets commands that wait or follow survive a server reboot, unless a timeout was given.
    #[must_use]
    pub fn retrying_across_reboots(mut self, globals: &crate::settings::Globals) -> Self {
        if globals.timeout.is_none() {
            self.client =
                self.client
                    .with_outage_wait(Duration::from_secs(600), |address, error| {
                        let why = match error {
                            ClientError::Api { body, .. } => {
                                format!("{address} reports: {}", body.message)
                            }
                            _ => format!("{address} is unreachable or has no leader"),
                        };
                        print_notice(&format!("{why}; waiting up to 10 minutes"));
                    });
        }
        self
    }

    /// The same connection, working in another namespace.
    #[must_use]
    pub fn in_namespace(&self, namespace: &prism_types::Name) -> Self {
        let mut server = self.clone();
        server.client = server.client.in_namespace(Some(namespace.as_str()));
        server.target.namespace = Some(namespace.clone());
        server
    }

    /// Gives the connection's namespace to a spec that has none, for commands that must know it.
    ///
    /// # Errors
    /// See [`Self::call`].
    pub async fn resolve_namespace(
        &self,
        namespace: &mut prism_types::Name,
    ) -> Result<(), Failure> {
        if namespace.as_str() == "default" {
            *namespace = match &self.target.namespace {
                Some(selected) => selected.clone(),
                None => self.implied_namespace().await?,
            };
        }
        Ok(())
    }

    /// The server treats `default` in a spec as unset, so it cannot refuse that selection itself.
    ///
    /// # Errors
    /// Fails if the user selected `default`, but the work would run in another namespace.
    pub async fn check_spec_namespace(&self, in_spec: &str) -> Result<(), Failure> {
        if let Some(selected) = &self.target.namespace
            && [selected.as_str(), in_spec] == ["default"; 2]
        {
            let implied = self.implied_namespace().await?;
            if implied != *selected {
                let why =
                    format!("namespace default is selected, but the token is limited to {implied}");
                return Err(
                    Failure::failed(Fault::Usage, why).next(format!("pass --namespace {implied}"))
                );
            }
        }
        Ok(())
    }

    async fn implied_namespace(&self) -> Result<prism_types::Name, Failure> {
        let allowed = match self.call(routes::CallerGet).await {
            // Older servers lack the route.
            Err(e) if e.reason() == Some(Reason::NotFound) => None,
            caller => caller?.namespaces,
        };
        let implied = prism_types::implied_namespace(allowed.iter().flatten());
        Ok(implied.parse().expect("it is a name"))
    }

    /// The typed client, for streams and files.
    pub const fn client(&self) -> &Client {
        &self.client
    }

    /// The address of the server in use.
    pub fn address(&self) -> &str {
        self.client.address()
    }

    /// The settings that this connection was created from.
    pub const fn target(&self) -> &Target {
        &self.target
    }

    /// Warns if the selected namespace does not exist. Older servers list it as empty without saying so.
    pub async fn check_namespace(&self) {
        if let Some(name) = &self.target.namespace
            && !self.namespace_warning.is_completed()
            && let Err(why) = self.request(routes::NamespaceGet.at(name.as_str())).await
            && why.reason() == Some(Reason::NotFound)
        {
            self.warn_missing_namespace(&why);
        }
    }

    fn warn_missing_namespace(&self, missing: &Failure) {
        self.namespace_warning.call_once(|| {
            print_notice(&format!("warning: {}", missing.message()));
        });
    }

    /// Sends a request, adding the selected namespace if the route takes one.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unreachable.
    pub async fn call<B, R: DeserializeOwned>(
        &self,
        request: ApiRequest<B, R>,
    ) -> Result<R, Failure> {
        typed(&self.send(request.untyped()).await?)
    }

    /// Returns the response as the route's type, and as the server's JSON for printing.
    ///
    /// # Errors
    /// See [`Self::call`].
    pub async fn fetch<B, R: DeserializeOwned>(
        &self,
        request: ApiRequest<B, R>,
    ) -> Result<(R, Value), Failure> {
        let response = self.send(request.untyped()).await?;
        Ok((typed(&response)?, response))
    }

    /// Returns only the server's JSON, with its unknown fields and exact numbers.
    ///
    /// # Errors
    /// See [`Self::call`].
    pub fn request<B, R>(
        &self,
        request: ApiRequest<B, R>,
    ) -> impl Future<Output = Result<Value, Failure>> {
        self.send(request.untyped())
    }

    /// Sends a request as it is, and preserves the numbers in the response.
    pub(crate) async fn exchange(&self, request: ApiRequest) -> Result<Value, ClientError> {
        let response = request.send(&self.client).await?;
        exact_numbers::parse(response.text()).map_err(|e| self.client.invalid_response(e))
    }

    async fn send(&self, mut request: ApiRequest) -> Result<Value, Failure> {
        if request.path.iter().any(String::is_empty) {
            let why = "the name or ID is empty; check for an unset shell variable";
            return Err(Failure::failed(Fault::Usage, why));
        }
        let op = request.op;
        let scoped = Route::of(op).has_param("namespace");
        let submits = Route::of(op).policy.namespace_in_body;
        let uses_selected = scoped && !submits && !request.has("namespace");
        if uses_selected {
            request = request.maybe("namespace", self.target.namespace.as_ref());
        }
        let started = std::time::Instant::now();
        let response = self.exchange(request).await;
        if self.verbose {
            let outcome = if response.is_ok() {
                "answered"
            } else {
                "failed"
            };
            let (address, took) = (self.address(), started.elapsed());
            print_notice(&format!("{address}: {} {outcome} in {took:?}", op.name()));
        }
        let is_list =
            scoped && !Route::of(op).is_mutating() && Route::of(op).path_params().next().is_none();
        match response.map_err(Failure::from) {
            // Scripts rely on the empty list that earlier releases return, so only print a warning.
            Err(e) if is_list && e.has_cause(FailureCause::NamespaceMissing) => {
                // A spec's own namespace is reported when the spec is submitted.
                if uses_selected {
                    self.warn_missing_namespace(&e);
                }
                Ok(serde_json::json!({"items": [], "next": null}))
            }
            response => response,
        }
    }

    /// Whether the server has a job with this name or ID. Errors other than `NotFound` count as true.
    pub async fn has_job(&self, job: &str) -> bool {
        let response = self.request(routes::JobGet.at(job)).await;
        !matches!(response, Err(e) if e.reason() == Some(Reason::NotFound))
    }

    /// Adds the state of the work and a suggested next step to a failure that lacks them.
    pub fn add_hint(&self, failure: Failure, context: &ErrorContext) -> Failure {
        if failure.exit() == Exit::Unreachable
            && failure.reason().is_none()
            && self.target.is_implicit_dev()
        {
            return failure.next(
                "the temporary node of context dev has stopped: restart it with `prismd dev`, or switch with `prismctl context use NAME`",
            );
        }
        let Some(reason) = failure.reason() else {
            return failure;
        };
        let failure =
            if context.mutates && reason != Reason::StartFailed && !self.client.has_changed() {
                failure.state("nothing was changed")
            } else {
                failure
            };
        let advice = match reason {
            Reason::Forbidden if context.noun == "token" => None,
            Reason::Forbidden | Reason::Overloaded => refusal_advice(&failure).map(str::to_owned),
            _ => self.advice(reason, context),
        };
        failure.or_next(advice)
    }

    fn advice(&self, reason: Reason, context: &ErrorContext) -> Option<String> {
        let noun = context.noun;
        let list = || format!("prismctl {noun} ls");
        Some(match reason {
            Reason::NotFound | Reason::Conflict if context.has_ls => list(),
            Reason::WrongState if matches!(noun, "job" | "sweep" | "pipeline" | "sandbox") => match &context.subject {
                // A sandbox that has ended no longer holds its name.
                Some(subject) if noun == "sandbox" => format!("prismctl sandbox get {subject}, or if it has ended: prismctl sandbox ls --all"),
                Some(subject) => format!("prismctl {noun} get {}", subject.split('.').next().unwrap_or(subject)),
                None => list(),
            },
            Reason::Unauthenticated if std::env::var("PRISM_TOKEN").is_ok_and(|t| self.target.token.as_deref() == Some(t.trim())) => {
                "the token came from PRISM_TOKEN, which overrides the context: unset it, or ask an administrator to run `prismctl token create NAME`".to_owned()
            }
            Reason::Unauthenticated if self.target.token.is_none() && self.target.tls.cert.is_some() => {
                "ask an administrator to run `prismctl ca issue NAME`, then replace the context's .pem and .key files".to_owned()
            }
            Reason::Unauthenticated if self.target.token.is_none() => {
                "you are not logged in: run `prismctl login`, or set PRISM_TOKEN to a token from an administrator (`prismctl token create NAME`)".to_owned()
            }
            Reason::Unauthenticated if self.target.is_implicit_dev() => {
                "restart `prismd dev` to get a new token for context dev".to_owned()
            }
            Reason::Unauthenticated => {
                "run `prismctl login`, or set PRISM_TOKEN to a token from an administrator (`prismctl token create NAME`); if a local server wrote this context, restart that server to renew the token".to_owned()
            }
            Reason::NoPlacement | Reason::Pressure | Reason::Lost => "prismctl node top".to_owned(),
            Reason::NotLeader => "try again; check the server's health with: prismctl info".to_owned(),
            Reason::Timeout => "try again".to_owned(),
            Reason::Unsupported => unsupported_advice(noun)?.to_owned(),
            Reason::Internal => "search the server's log for the request ID, or run prismctl doctor".to_owned(),
            _ => return None,
        })
    }
}

fn print_notice(notice: &str) {
    let line = format!(
        "{}\n",
        crate::output::text::escape(&crate::hide_secrets(notice))
    );
    // Standard error may be closed.
    let _ = crate::stdio::stderr().write_all(line.as_bytes());
}

/// Advice for a missing permission or a reached limit. Other refusals name their remedy in the message.
fn refusal_advice(failure: &Failure) -> Option<&'static str> {
    if failure.has_cause(FailureCause::TokenRestricted) {
        Some(
            "ask an administrator for a token with this permission: prismctl token create NAME --role ROLE",
        )
    } else if failure.has_cause(FailureCause::UserRestricted) {
        Some(
            "ask an administrator to give your group this permission with `prismctl oidc map`, then run: prismctl login",
        )
    } else if failure.reason() == Some(Reason::Overloaded)
        && !failure.has_cause(FailureCause::QuotaExceeded)
    {
        Some("try again shortly; check resource usage with: prismctl info")
    } else {
        None
    }
}

/// Describes a command's subject, so that an error can suggest a fix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErrorContext {
    /// The noun on the command line.
    pub noun: &'static str,
    /// Whether a `NOUN ls` subcommand exists.
    pub has_ls: bool,
    /// The name or ID that the user gave.
    pub subject: Option<String>,
    /// Whether the command modifies state.
    pub mutates: bool,
}

impl From<ClientError> for Failure {
    fn from(e: ClientError) -> Self {
        match e {
            ClientError::Api { body, .. } => {
                let exit = match body.reason {
                    Reason::Invalid => Exit::Usage,
                    _ => Exit::Failure,
                };
                let failure = Self::new(exit, Fault::NotPrism, body.message.clone())
                    .with_reason(body.reason, &*body.request_id)
                    .with_cause(body.cause);
                match body.outcome {
                    Outcome::Unknown => failure.state("it is not known whether the request was applied"),
                    Outcome::Applied => failure.state("the request was applied"),
                    Outcome::NotApplied => failure,
                }
            }
            ClientError::Unreachable { address, why } => Self::new(
                Exit::Unreachable,
                Fault::Unreachable,
                format!("cannot reach the server at {address}: {why}; nothing was sent"),
            )
            .next(crate::server_hints::restart_hint(&address)),
            ClientError::Lost { address, why, key } => {
                let failure = Self::new(
                    Exit::Unreachable,
                    Fault::ResponseLost,
                    format!(
                        "the connection to {address} was lost before the response arrived ({why}); it is not known whether the request was applied"
                    ),
                );
                match key {
                    Some(key) => failure.next(format!(
                        "check with: prismctl events; a `job submit` is safe to repeat with --key {key}"
                    )),
                    None => failure.next("try again; the request is safe to repeat"),
                }
            }
            ClientError::Disconnected { .. } => Self::new(Exit::Unreachable, Fault::ResponseLost, e.to_string())
                .next("the command may still be running; check it once a server is back"),
            ClientError::UntrustedServer { address, why } => Self::new(
                Exit::Unreachable,
                Fault::ServerKey,
                format!(
                    "cannot verify the server at {address}: {why}; nothing was sent to it; possible interception, or its root certificate was rotated"
                ),
            )
            .next("ask an administrator for the pin (`prismctl ca status`), then run prismctl context add NAME --api URL --pin PIN, or update PRISM_PIN if it is set"),
            ClientError::ClientRejected { address, why } if why == "NoApplicationProtocol" => {
                let why = format!("{address} does not serve HTTP; nothing was sent");
                Self::new(Exit::Unreachable, Fault::NotPrism, why).next("use the API port (8008 by default), not the port for joining nodes (4200)")
            }
            ClientError::ClientRejected { address, why } => Self::new(
                Exit::Unreachable,
                Fault::ServerKey,
                format!(
                    "the server at {address} rejected the client certificate ({why}); nothing was done"
                ),
            )
            .next("ask an administrator for a new certificate (`prismctl ca issue`)"),
            ClientError::Address { .. } => Self::new(Exit::Usage, Fault::NotPrism, e.to_string())
                .next("use a URL such as --api http://127.0.0.1:8008"),
            ClientError::Tls { why, .. } if why.contains("KeyMismatch") => {
                let why = "this context's certificate and key do not match; nothing was sent";
                Self::new(Exit::Usage, Fault::Contexts, why).next("use NAME.pem and NAME.key from the same `prismctl ca issue`")
            }
            ClientError::Tls { .. } => Self::new(Exit::Usage, Fault::NotPrism, e.to_string())
                .next("get the root pin from `prismctl ca status` on the server, then set PRISM_PIN or run prismctl context add NAME --api https://HOST:PORT --pin PIN"),
            ClientError::Protocol { .. } => Self::new(Exit::Usage, Fault::NotPrism, e.to_string())
                .next("check the address: prismctl context ls"),
        }
    }
}

/// Deserializes a response.
///
/// # Errors
/// Fails if the response has an unexpected shape, as from a server of another version.
pub fn typed<T: DeserializeOwned>(response: &Value) -> Result<T, Failure> {
    T::deserialize(response).map_err(|e| {
        Failure::failed(
            Fault::NotPrism,
            format!("unexpected response from the server: {e}"),
        )
        .next("check the server's version with `prismctl info -o json`; -o json prints the raw response")
    })
}

/// Deserializes the items of a list.
///
/// # Errors
/// See [`typed`].
pub fn typed_all<T: DeserializeOwned>(items: &[Value]) -> Result<Vec<T>, Failure> {
    items.iter().map(typed).collect()
}

/// The next step when a server lacks a feature. `doctor` checks what a machine can run, so it
/// does not help with cluster settings.
fn unsupported_advice(noun: &str) -> Option<&'static str> {
    match noun {
        "join token" | "pool" => {
            Some("restart the server with --serf IP:4200 so that nodes can join")
        }
        "job" | "sweep" | "sandbox" | "image" | "volume" => Some("prismctl doctor"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prism_api::ErrorBody;
    use prism_types::Rejection;

    fn api(reason: Reason) -> Failure {
        let body = ErrorBody::new(&Rejection::new(reason, "no"), "r1");
        ClientError::Api {
            status: 400,
            body: Box::new(body),
        }
        .into()
    }

    #[test]
    fn advice_for_a_refusal_follows_its_cause() {
        use FailureCause::{QuotaExceeded, TokenRestricted, UserRestricted};
        let forbidden = |cause| refusal_advice(&api(Reason::Forbidden).with_cause(cause));
        assert!(forbidden(Some(TokenRestricted)).unwrap().contains("--role"));
        assert!(
            forbidden(Some(UserRestricted))
                .unwrap()
                .contains("oidc map")
        );
        assert_eq!(forbidden(None), None);
        let overloaded = |cause| refusal_advice(&api(Reason::Overloaded).with_cause(cause));
        assert!(overloaded(None).unwrap().contains("try again"));
        assert_eq!(overloaded(Some(QuotaExceeded)), None);
    }

    #[test]
    fn errors_map_to_the_documented_exit_codes() {
        assert_eq!(api(Reason::Invalid).exit(), Exit::Usage);
        assert_eq!(api(Reason::NotFound).exit(), Exit::Failure);
        let gone = ClientError::Unreachable {
            address: "http://h".into(),
            why: "refused".into(),
        };
        assert_eq!(Failure::from(gone).exit(), Exit::Unreachable);
        let lost = ClientError::Lost {
            address: "h".into(),
            why: "w".into(),
            key: None,
        };
        assert_eq!(Failure::from(lost).exit(), Exit::Unreachable);
        let wrong = ClientError::Address {
            address: "x".into(),
            why: "y".into(),
        };
        assert_eq!(Failure::from(wrong).exit(), Exit::Usage);
    }

    #[test]
    fn cluster_settings_are_not_referred_to_doctor() {
        let advice = |line: &str| {
            let words: Vec<_> = line.split(' ').map(std::ffi::OsString::from).collect();
            unsupported_advice(crate::cli::Cli::read(&words).unwrap().command.about().noun)
        };
        assert!(
            advice("prismctl server join-token")
                .unwrap()
                .contains("--serf")
        );
        assert_eq!(advice("prismctl ca rotate"), None);
        assert_eq!(advice("prismctl peer key ls"), None);
        assert_eq!(advice("prismctl sandbox create"), Some("prismctl doctor"));
    }
}
