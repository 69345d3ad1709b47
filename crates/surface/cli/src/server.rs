//! The connection to a server: request defaults, and conversion of client errors into CLI errors with advice.

use std::io::Write;
use std::sync::{Arc, Once};
use std::time::Duration;

use prism_api::{Op, Route};
use prism_client::{Client, ClientError, RawRequest};
pub use prism_local::units::now;
use prism_types::{FailureCause, Fault, Outcome, Reason};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::exit::{Exit, Failure};
use crate::output::{CliOutput, exact_numbers};
use crate::settings::Target;

/// A server to ask.
#[derive(Clone, Debug)]
pub struct Server {
    client: Client,
    target: Target,
    verbose: bool,
    namespace_warning: Arc<Once>,
    /// Whether it is the node of a run without a server.
    pub is_embedded: bool,
    /// Whether that node was started only to read a run, and runs nothing.
    pub is_only_read: bool,
    /// Whether that node runs its job as plain processes, for it can make no sandboxes.
    pub runs_plain: bool,
    /// Where its run says what it waits for, while that node has nothing of the machine yet.
    pub wait_file: Option<std::path::PathBuf>,
}

impl Server {
    /// Why a thing is as it is.
    ///
    /// # Errors
    /// What the server says.
    pub async fn explain(&self, subject: &str) -> Result<Value, Failure> {
        let mut answer = self
            .ask(RawRequest::new(prism_api::Op::Explain).at(subject))
            .await?;
        let mut why = self
            .wait_file
            .as_ref()
            .and_then(|file| std::fs::read_to_string(file).ok());
        if self.is_only_read {
            let job = self.client.jobs().get(subject).await.ok();
            let failure = job
                .and_then(|job| job.message)
                .map_or(String::new(), |said| format!("; {said}"));
            why = Some(format!("the run was interrupted{failure}"));
        }
        if let Some(why) =
            why.filter(|_| answer["status"] == "QUEUED" || answer["status"] == "RUNNING")
        {
            answer["summary"] = why.into();
            answer["advice"] = "".into();
            answer["candidates"] = Value::Array(Vec::new());
        }
        Ok(answer)
    }

    /// Nothing is sent yet.
    ///
    /// # Errors
    /// When the address is none.
    pub fn new(target: &Target, patience: Duration, out: &CliOutput) -> Result<Self, Failure> {
        let mut security = target.trusted.read().map_err(|e| {
            let named = std::env::var_os("PRISM_CA").map(std::path::PathBuf::from);
            let next = match named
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
            .filter(|_| target.trusted.pin.is_some() || target.trusted.ca.is_some())
        {
            let api = target.api.clone();
            let read = move || {
                let mut all = crate::context::load(&crate::context::path().ok()?).ok()?;
                all.contexts
                    .remove(&name)
                    .filter(|context| context.api == api)
            };
            // A pin or a file that was given for this command is the only one that counts.
            let trusted = &target.trusted;
            if read().is_some_and(|own| {
                own.pin == trusted.pin && (own.pin.is_some() || own.ca == trusted.ca)
            }) {
                security.pin_now = Some(Arc::new(move || read()?.pin));
            }
        }
        let token = target.token.as_deref();
        let client = Client::secured(&target.api, token, patience, &security)?;
        let client = client.with_notices(|notice| {
            use std::io::Write;
            let line = format!("{}\n", crate::output::text::escape(notice));
            let _may_be_closed = crate::stdio::stderr().write_all(line.as_bytes());
        });
        let client = client.within(target.namespace.as_ref().map(prism_types::Name::as_str));
        Ok(Self {
            client,
            target: target.clone(),
            verbose: out.verbose,
            namespace_warning: Arc::new(Once::new()),
            is_embedded: false,
            is_only_read: false,
            runs_plain: false,
            wait_file: None,
        })
    }

    /// Lets what waits or follows go on through a reboot of the server, unless a timeout was given.
    #[must_use]
    pub fn outlasting_reboots(mut self, globals: &crate::settings::Globals) -> Self {
        if globals.timeout.is_none() {
            self.client = self
                .client
                .outlasting(Duration::from_secs(600), |address, error| {
                    use std::io::Write;
                    let why = match error {
                        ClientError::Api { body, .. } => {
                            format!("{address} reports: {}", body.message)
                        }
                        _ => format!("{address} is unreachable or has no leader"),
                    };
                    let why = crate::output::text::escape(&why);
                    let _nobody_reads =
                        writeln!(crate::stdio::stderr(), "{why}; waiting up to 10 minutes");
                });
        }
        self
    }

    /// The same connection, working in another namespace.
    #[must_use]
    pub fn in_namespace(&self, namespace: &prism_types::Name) -> Self {
        let mut server = self.clone();
        server.client = server.client.within(Some(namespace.as_str()));
        server.target.namespace = Some(namespace.clone());
        server
    }

    /// The typed client, for streams and files.
    pub const fn client(&self) -> &Client {
        &self.client
    }

    /// Its address.
    pub fn address(&self) -> &str {
        self.client.address()
    }

    /// Where it comes from.
    pub const fn target(&self) -> &Target {
        &self.target
    }

    /// Warns if the selected namespace does not exist. Older servers list it as empty without saying so.
    pub async fn check_namespace(&self) {
        if let Some(name) = &self.target.namespace
            && !self.namespace_warning.is_completed()
            && let Err(why) = self
                .ask(RawRequest::new(Op::NamespaceGet).at(name.as_str()))
                .await
            && why.reason() == Some(Reason::NotFound)
        {
            self.warn_of_namespace(&why);
        }
    }

    fn warn_of_namespace(&self, missing: &Failure) {
        self.namespace_warning.call_once(|| {
            let why = crate::output::text::escape(missing.message());
            let _ = writeln!(crate::stdio::stderr(), "warning: {why}");
        });
    }

    /// Asks, in the namespace to work in where that matters.
    ///
    /// # Errors
    /// What the server says, or that it cannot be reached.
    pub async fn ask(&self, mut ask: RawRequest) -> Result<Value, Failure> {
        if ask.has_empty_name() {
            let why = "the name or ID is empty; check for an unset shell variable";
            return Err(Failure::failed(Fault::Usage, why));
        }
        let op = ask.op();
        let scoped = Route::of(op).query.iter().any(|p| p.name == "namespace");
        // A submission says it in its body, which is all that earlier servers read.
        let submits = matches!(
            op,
            prism_api::Op::JobSubmit | prism_api::Op::SweepSubmit | prism_api::Op::SandboxCreate
        );
        let uses_selected = scoped && !submits && !ask.has("namespace");
        if uses_selected {
            ask = ask.maybe("namespace", self.target.namespace.as_ref());
        }
        let started = std::time::Instant::now();
        let answer = self.client.ask_with(ask, exact_numbers::read).await;
        if self.verbose {
            let how = if answer.is_ok() { "answered" } else { "failed" };
            let _ = writeln!(
                crate::stdio::stderr(),
                "{}: {} {how} in {:?}",
                self.address(),
                op.name(),
                started.elapsed()
            );
        }
        let is_list =
            scoped && !Route::of(op).changes() && Route::of(op).path_params().next().is_none();
        match answer.map_err(Failure::from) {
            // For scripts it stays an empty list, as released; a note says why.
            Err(e) if is_list && e.has_cause(FailureCause::NamespaceMissing) => {
                // A spec's own namespace is reported when the spec is submitted.
                if uses_selected {
                    self.warn_of_namespace(&e);
                }
                Ok(serde_json::json!({"items": [], "next": null}))
            }
            answer => answer,
        }
    }

    /// Whether it knows a job of this name or id; also when it does not say.
    pub async fn has_job(&self, job: &str) -> bool {
        let answer = self.ask(RawRequest::new(Op::JobGet).at(job)).await;
        !matches!(answer, Err(e) if e.reason() == Some(Reason::NotFound))
    }

    /// The same failure, with the state of the work and what to do next as far as they are not told yet.
    pub fn hint(&self, failure: Failure, about: &ErrorContext) -> Failure {
        if failure.exit() == Exit::Unreachable
            && failure.reason().is_none()
            && self.target.may_be_gone()
        {
            return failure.next(
                "the temporary node of context dev has stopped: restart it with `prismd dev`, or switch with `prismctl context use NAME`",
            );
        }
        let Some(reason) = failure.reason() else {
            return failure;
        };
        let failure =
            if about.changes && reason != Reason::StartFailed && !self.client.has_changed() {
                failure.state("nothing was changed")
            } else {
                failure
            };
        failure.or_next(self.advice(reason, about))
    }

    fn advice(&self, reason: Reason, about: &ErrorContext) -> Option<String> {
        let noun = about.noun;
        let list = || format!("prismctl {noun} ls");
        Some(match reason {
            Reason::NotFound | Reason::Conflict if about.listed => list(),
            Reason::WrongState if matches!(noun, "job" | "sweep" | "sandbox") => match &about.subject {
                // The name of one that has ended is free.
                Some(subject) if noun == "sandbox" => format!("prismctl sandbox get {subject}, or if it has ended: prismctl sandbox ls --all"),
                Some(subject) => format!("prismctl {noun} get {}", subject.split('.').next().unwrap_or(subject)),
                None => list(),
            },
            Reason::Unauthenticated if std::env::var("PRISM_TOKEN").is_ok_and(|t| self.target.token.as_deref() == Some(t.trim())) => {
                "the token came from PRISM_TOKEN, which overrides the context: unset it, or ask an administrator to run `prismctl token create NAME`".to_owned()
            }
            Reason::Unauthenticated if self.target.token.is_none() && self.target.trusted.cert.is_some() => {
                "ask an administrator to run `prismctl ca issue NAME`, then replace the context's .pem and .key files".to_owned()
            }
            Reason::Unauthenticated if self.target.may_be_gone() => {
                "restart `prismd dev` to get a new token for context dev".to_owned()
            }
            Reason::Unauthenticated => {
                "set PRISM_TOKEN to a token from an administrator (`prismctl token create NAME`); if a local server wrote this context, restart that server to renew the token".to_owned()
            }
            Reason::Forbidden if about.noun == "token" => return None,
            Reason::Forbidden => {
                "ask an administrator for a token with this permission: prismctl token create NAME --role ROLE".to_owned()
            }
            Reason::NoPlacement | Reason::Pressure | Reason::Lost => "prismctl node top".to_owned(),
            Reason::Overloaded => "try again shortly; check resource usage with: prismctl info".to_owned(),
            Reason::NotLeader => "try again; check the server's health with: prismctl info".to_owned(),
            Reason::Timeout => "try again".to_owned(),
            Reason::Unsupported => unsupported_advice(noun)?.to_owned(),
            Reason::Internal => "search the server's log for the request ID, or run prismctl doctor".to_owned(),
            _ => return None,
        })
    }
}

/// What a command is about, for advice when it fails.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErrorContext {
    /// The noun on the command line.
    pub noun: &'static str,
    /// Whether `NOUN ls` lists such things.
    pub listed: bool,
    /// The thing, as it was named.
    pub subject: Option<String>,
    /// Whether it was to change something.
    pub changes: bool,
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
                    .because(body.reason, &*body.request_id)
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
            .next(crate::server_hints::how_to_start_again(&address)),
            ClientError::Lost { address, why, key } => {
                let failure = Self::new(
                    Exit::Unreachable,
                    Fault::AnswerLost,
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
            ClientError::NotTheServer { address, why } => Self::new(
                Exit::Unreachable,
                Fault::ServerKey,
                format!(
                    "cannot verify the server at {address}: {why}; nothing was sent to it; possible interception, or its root certificate was rotated"
                ),
            )
            .next("ask an administrator for the pin (`prismctl ca status`), then run prismctl context add NAME --api URL --pin PIN, or update PRISM_PIN if it is set"),
            ClientError::NotTheClient { address, why } if why == "NoApplicationProtocol" => {
                let why = format!("{address} does not serve HTTP; nothing was sent");
                Self::new(Exit::Unreachable, Fault::NotPrism, why).next("use the API port (8008 by default), not the port for joining nodes (4200)")
            }
            ClientError::NotTheClient { address, why } => Self::new(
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

/// An answer as its type.
///
/// # Errors
/// When the server is of another version and answers something else.
pub fn typed<T: DeserializeOwned>(answer: &Value) -> Result<T, Failure> {
    T::deserialize(answer).map_err(|e| {
        Failure::failed(
            Fault::NotPrism,
            format!("unexpected response from the server: {e}"),
        )
        .next("check the server's version with `prismctl info -o json`; -o json prints the raw response")
    })
}

/// The items of a list as their type.
///
/// # Errors
/// As [`typed`].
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
