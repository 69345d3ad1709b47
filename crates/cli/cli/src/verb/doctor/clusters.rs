//! Checks that each context's server is reachable, and which features its nodes on this machine lack.

use std::time::Duration;

use prism_api::routes;
use prism_client::Client;
use prism_local_runs::backend;
use prism_runtime::Capability;

use super::server_data_dir;
use crate::context::{self, Context};
use crate::settings::{Globals, Target};

/// Timeout for each request to a server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Name of the check that a node has enough free memory and disk to start work.
const PRESSURE_CHECK: &str = "room";

/// The result of checking one configured cluster.
pub struct ClusterCheck {
    pub name: String,
    pub api: String,
    pub is_healthy: bool,
    pub detail: String,
    /// The check that explains why the server does not answer, if that check fails too.
    pub service_check: Option<&'static str>,
    /// The server's configuration warnings.
    pub warnings: Vec<String>,
    /// Failed checks of the cluster's node on this machine. A service may have fewer privileges than this shell.
    pub(super) failed_checks: Vec<FailedCheck>,
}

/// A capability check that failed on a node.
#[derive(Debug)]
pub struct FailedCheck {
    /// Stable name of the check, such as `sandbox`.
    pub name: String,
    /// What does not work as a result.
    impact: String,
}

impl FailedCheck {
    /// Parses an entry of the API's `facts.sandbox`, whose format is `NAME: DESCRIPTION`.
    fn parse(entry: &str) -> Option<Self> {
        let (name, impact) = entry.split_once(": ")?;
        Some(Self {
            name: name.to_owned(),
            impact: impact.to_owned(),
        })
    }
}

/// Checks every configured cluster. Also returns the error from reading the contexts file, if any.
pub async fn contexts(globals: &Globals) -> (Vec<ClusterCheck>, Option<String>) {
    let mut all: Vec<(String, Context)> = Vec::new();
    let mut file_error = None;
    match context::path().and_then(|p| context::load(&p)) {
        Ok(file) => all.extend(file.contexts.into_iter().map(|(n, c)| (n.to_string(), c))),
        Err(e) => file_error = Some(e.to_string()),
    }
    if let Ok(Some(target)) = globals.target()
        && target.context.is_none()
    {
        let Target {
            api,
            token,
            tls: tls_settings,
            ..
        } = target;
        all.push((
            "--api".to_owned(),
            Context {
                api,
                token,
                namespace: None,
                pin: tls_settings.pin,
                ca: tls_settings.ca,
                cert: tls_settings.cert,
                key: tls_settings.key,
            },
        ));
    }
    let tasks: Vec<_> = all
        .into_iter()
        .map(|(name, c)| prism_spawn::task(check_cluster(name, c)))
        .collect();
    let mut checks = Vec::new();
    for task in tasks {
        checks.extend(task.await);
    }
    (checks, file_error)
}

async fn check_cluster(name: String, context: Context) -> ClusterCheck {
    let token = context.token.as_deref();
    let client = match context.tls_settings().read() {
        Ok(tls_options) => Client::with_tls(&context.api, token, REQUEST_TIMEOUT, &tls_options)
            .map_err(|e| e.to_string()),
        Err(e) => Err(e.to_string()),
    };
    let failed_checks = match &client {
        Ok(client) if context::is_listening_locally(&context.api) => {
            local_failed_checks(client).await
        }
        _ => Vec::new(),
    };
    let (mut warnings, mut service_check) = (Vec::new(), None);
    let result = match client {
        Err(e) => Err(e),
        Ok(client) => match client.call(routes::Health.query("always", true)).await {
            Err(_) if is_former_server(&context) => Err(format!(
                "this context points to the server this machine ran before it became a worker: prismctl context rm {name}"
            )),
            Err(e) if name == context::DEV => Err(e.to_string()),
            Err(e) => {
                service_check = super::service::check_for(&context.api);
                Err(match super::service::start_if_stopped(&context.api) {
                    Some(start) => format!("its service is stopped: {start}"),
                    None => e.to_string(),
                })
            }
            Ok(health) if !health.ready => Err(format!("not ready: {}", health.reasons.join("; "))),
            Ok(health) => match client.call(routes::ClusterGet).await {
                Ok(info) => {
                    warnings = info.cautions.unwrap_or_default();
                    Ok(format!("version {}", health.version))
                }
                Err(e) => Err(format!("reachable, but: {e}")),
            },
        },
    };
    ClusterCheck {
        name,
        api: context.api,
        failed_checks,
        service_check,
        warnings,
        is_healthy: result.is_ok(),
        detail: result.unwrap_or_else(|e| e),
    }
}

/// Whether an unreachable context belongs to the server that this machine ran before it became a worker.
fn is_former_server(context: &Context) -> bool {
    let has_former_token = |data: std::path::PathBuf| {
        let token = std::fs::read_to_string(data.join("server/token")).ok();
        data.join("worker/node.json").exists() && token.is_some() && token == context.token
    };
    crate::dirs::server_base(false).is_ok_and(has_former_token)
}

/// The failed checks of a cluster's nodes on this machine.
pub async fn local_failed_checks(client: &Client) -> Vec<FailedCheck> {
    let page = client.call(routes::NodeList).await;
    let nodes = page.map(|page| page.items).unwrap_or_default();
    let host = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    let mut failed_checks = Vec::new();
    for node in nodes {
        if let Some(facts) = node.facts.filter(|facts| facts.hostname == host) {
            failed_checks.extend(
                facts
                    .sandbox
                    .iter()
                    .filter_map(|entry| FailedCheck::parse(entry)),
            );
            if node.readings.is_some_and(|readings| readings.pressure) {
                let impact = "the node starts no new work while its memory or data disk is nearly full; see: prismctl node top";
                failed_checks.push(FailedCheck {
                    name: PRESSURE_CHECK.to_owned(),
                    impact: impact.to_owned(),
                });
            }
        }
    }
    failed_checks
}

/// Possible data directories of this account's worker.
fn worker_data_dirs() -> impl Iterator<Item = std::path::PathBuf> {
    server_data_dir()
        .into_iter()
        .flat_map(|data| [data.join("worker"), data])
}

/// Returns a failed check if this account's worker is running but cannot reach a server.
pub fn lost_session() -> Option<Capability> {
    let why = worker_data_dirs().find_map(|data| backend::get()?.worker_without_session(&data))?;
    Some(Capability {
        name: "worker-session".to_owned(),
        works: false,
        found: "this machine's worker has no session with a server".to_owned(),
        lost: format!("this machine's worker receives no work and is trying to reconnect: {why}"),
        required: false,
    })
}

/// Returns a failed check if this account's node has work that waits for a leader.
pub fn held_work() -> Option<Capability> {
    let server = server_data_dir().map(|base| base.join("server"));
    let mut nodes = worker_data_dirs().chain(server);
    let why = nodes.find_map(|data| backend::get()?.held_work(&data))?;
    Some(Capability {
        name: "held-work".to_owned(),
        works: false,
        found: "work on backed-up data waits for a leader to confirm that data".to_owned(),
        lost: format!("this machine's node is {why}"),
        required: false,
    })
}

/// Checks that fail for a local server or worker but pass in this shell.
pub fn daemon_only_failures(all: &[Capability], contexts: &[ClusterCheck]) -> Vec<Capability> {
    let mut failed_checks: Vec<Capability> = Vec::new();
    let mut add = |role: &str, found: String, name: &str, impact: &str| {
        if !all.iter().any(|c| c.name == name && !c.works) {
            let when = match name {
                PRESSURE_CHECK => "immediately".to_owned(),
                _ => format!("after you restart the {role} while it is idle"),
            };
            let check = Capability {
                name: format!("{role}-{name}"),
                works: false,
                found,
                lost: format!("{impact}; a fix takes effect {when}"),
                required: name == "sandbox",
            };
            // Several contexts can lead to one node, and several nodes can share this machine.
            let is_same = |other: &Capability| other.name == check.name && other.lost == check.lost;
            if !failed_checks.iter().any(is_same) {
                failed_checks.push(check);
            }
        }
    };
    for context in contexts {
        for FailedCheck { name, impact } in &context.failed_checks {
            add(
                "server",
                format!("on the server of context {}", context.name),
                name,
                impact,
            );
        }
    }
    for data in worker_data_dirs() {
        let found = backend::get()
            .and_then(|it| it.worker_capabilities(&data))
            .unwrap_or_default();
        for c in found.iter().filter(|c| !c.works) {
            add(
                "worker",
                format!("on the worker with data in {}", data.display()),
                &c.name,
                &format!("{}; {}", c.found, c.lost),
            );
        }
    }
    failed_checks
}
