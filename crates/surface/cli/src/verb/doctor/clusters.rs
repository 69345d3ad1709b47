//! Checks that each context's server is reachable, and which features its nodes on this machine lack.

use std::time::Duration;

use prism_api::{NodeView, Op};
use prism_client::{Client, RawRequest};
use prism_runtime::Capability;

use super::server_data;
use crate::context::{self, Context};
use crate::server::typed;
use crate::settings::{Globals, Target};

/// How long a server is given to answer.
const PATIENCE: Duration = Duration::from_secs(3);

/// The check that a node is not too full to begin work.
const ROOM: &str = "room";

/// Whether a known cluster answers.
pub struct ClusterCheck {
    pub name: String,
    pub api: String,
    pub works: bool,
    pub found: String,
    /// What a careful administrator would change there.
    pub cautions: Vec<String>,
    /// What its node on this machine lacks: a service may be allowed less than this shell.
    lacks: Vec<FailedCheck>,
}

/// A capability check that failed on a node.
#[derive(Debug)]
pub struct FailedCheck {
    /// Stable name of the check, such as `sandbox`.
    pub name: String,
    /// What does not work as a result.
    lost: String,
}

impl FailedCheck {
    /// Parses an entry of the API's `facts.sandbox`, whose format is `NAME: DESCRIPTION`.
    fn parse(entry: &str) -> Option<Self> {
        let (name, lost) = entry.split_once(": ")?;
        Some(Self {
            name: name.to_owned(),
            lost: lost.to_owned(),
        })
    }
}

/// Every known cluster, and what is wrong with the file if something is.
pub async fn contexts(globals: &Globals) -> (Vec<ClusterCheck>, Option<String>) {
    let mut all: Vec<(String, Context)> = Vec::new();
    let mut trouble = None;
    match context::path().and_then(|p| context::load(&p)) {
        Ok(file) => all.extend(file.contexts.into_iter().map(|(n, c)| (n.to_string(), c))),
        Err(e) => trouble = Some(e.to_string()),
    }
    if let Ok(Some(target)) = globals.target()
        && target.context.is_none()
    {
        let Target {
            api,
            token,
            trusted,
            ..
        } = target;
        all.push((
            "--api".to_owned(),
            Context {
                api,
                token,
                namespace: None,
                pin: trusted.pin,
                ca: trusted.ca,
                cert: trusted.cert,
                key: trusted.key,
            },
        ));
    }
    let asked: Vec<_> = all
        .into_iter()
        .map(|(name, c)| prism_spawn::task(reach(name, c)))
        .collect();
    let mut found = Vec::new();
    for each in asked {
        found.extend(each.await);
    }
    (found, trouble)
}

async fn reach(name: String, context: Context) -> ClusterCheck {
    let token = context.token.as_deref();
    let client = match context.trusted().read() {
        Ok(security) => {
            Client::secured(&context.api, token, PATIENCE, &security).map_err(|e| e.to_string())
        }
        Err(e) => Err(e.to_string()),
    };
    let lacks = match &client {
        Ok(client) if context::answers_here(&context.api) => lacks_here(client).await,
        _ => Vec::new(),
    };
    let mut cautions = Vec::new();
    let found = match client {
        Err(e) => Err(e),
        Ok(client) => match client.health().await {
            Err(_) if is_former_server(&context) => Err(format!(
                "this context points to the server this machine ran before it became a worker: prismctl context rm {name}"
            )),
            Err(e) => Err(match super::service::start_if_stopped(&context.api) {
                Some(start) if name != context::DEV => format!("its service is stopped: {start}"),
                _ => e.to_string(),
            }),
            Ok(health) if !health.ready => Err(format!("not ready: {}", health.reasons.join("; "))),
            Ok(health) => match client.cluster().await {
                Ok(info) => {
                    cautions = info.cautions.unwrap_or_default();
                    Ok(format!("version {}", health.version))
                }
                Err(e) => Err(format!("reachable, but: {e}")),
            },
        },
    };
    ClusterCheck {
        name,
        api: context.api,
        lacks,
        cautions,
        works: found.is_ok(),
        found: found.unwrap_or_else(|e| e),
    }
}

/// Whether a context that does not answer is that of the server which this machine was before it became a worker.
fn is_former_server(context: &Context) -> bool {
    let is_so = |data: std::path::PathBuf| {
        let token = std::fs::read_to_string(data.join("server/token")).ok();
        data.join("worker/node.json").exists() && token.is_some() && token == context.token
    };
    crate::dirs::of_servers(false).is_ok_and(is_so)
}

/// The failed checks of a cluster's nodes on this machine.
pub async fn lacks_here(client: &Client) -> Vec<FailedCheck> {
    let nodes = client
        .ask(RawRequest::new(Op::NodeList))
        .await
        .unwrap_or_default();
    let nodes: Vec<NodeView> = typed(&nodes["items"]).unwrap_or_default();
    let host = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    let mut lacks = Vec::new();
    for node in nodes {
        if let Some(facts) = node.facts.filter(|facts| facts.hostname == host) {
            lacks.extend(
                facts
                    .sandbox
                    .iter()
                    .filter_map(|entry| FailedCheck::parse(entry)),
            );
            if node.readings.is_some_and(|readings| readings.pressure) {
                let lost = "the node starts no new work while its memory or data disk is nearly full; see: prismctl node top";
                lacks.push(FailedCheck {
                    name: ROOM.to_owned(),
                    lost: lost.to_owned(),
                });
            }
        }
    }
    lacks
}

/// Where a worker of this account may have its data.
fn worker_data() -> impl Iterator<Item = std::path::PathBuf> {
    server_data()
        .into_iter()
        .flat_map(|data| [data.join("worker"), data])
}

/// That a worker of this account runs, and reaches no server.
pub fn lost_session() -> Option<Capability> {
    let why = worker_data().find_map(|data| prism_daemon::worker_without_session(&data))?;
    Some(Capability {
        name: "worker-session".to_owned(),
        works: false,
        found: "this machine's worker has no session with a server".to_owned(),
        lost: format!("this machine's worker receives no work and is trying to reconnect: {why}"),
        required: false,
    })
}

/// What a server or worker of this machine lacks and this shell does not.
pub fn only_of_servers(all: &[Capability], contexts: &[ClusterCheck]) -> Vec<Capability> {
    let mut lacks = Vec::new();
    let mut add = |role: &str, found: String, name: &str, lost: &str| {
        if !all.iter().any(|c| c.name == name && !c.works) {
            let when = match name {
                ROOM => "immediately".to_owned(),
                _ => format!("after you restart the {role} while it is idle"),
            };
            lacks.push(Capability {
                name: format!("{role}-{name}"),
                works: false,
                found,
                lost: format!("{lost}; a fix takes effect {when}"),
                required: name == "sandbox",
            });
        }
    };
    for context in contexts {
        for FailedCheck { name, lost } in &context.lacks {
            add(
                "server",
                format!("on the server of context {}", context.name),
                name,
                lost,
            );
        }
    }
    for data in worker_data() {
        let found = prism_daemon::worker_capabilities(&data).unwrap_or_default();
        for c in found.iter().filter(|c| !c.works) {
            add(
                "worker",
                format!("on the worker with data in {}", data.display()),
                &c.name,
                &format!("{}; {}", c.found, c.lost),
            );
        }
    }
    lacks
}
