//! Deploys the host's PostgreSQL as a workload.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::START_SCRIPT;
use crate::operator::Operator;

pub const NAME: &str = "db";
pub const VOLUME: &str = "rows";
pub const PORT: u16 = 5432;

/// Returns the directory with PostgreSQL's server programs.
pub fn programs() -> Result<String> {
    let versions = std::fs::read_dir("/usr/lib/postgresql")
        .into_iter()
        .flatten()
        .flatten();
    let directory = versions
        .map(|version| version.path().join("bin"))
        .filter(|directory| directory.join("initdb").exists())
        .max()
        .context("PostgreSQL is missing; sudo scripts/setup-test-host installs it")?;
    Ok(directory.display().to_string())
}

/// Starts a rollout. Each value of `release` is a revision of its own.
pub fn apply(operator: &Operator, release: u64) -> Result<()> {
    let spec = json!({
        "workload": NAME,
        "command": ["sh", "-c", START_SCRIPT, "start", "/data"],
        "user": "user",
        "env": {"PATH": format!("{}:/usr/bin:/bin", programs()?), "RELEASE": release.to_string()},
        "volumes": [{"name": VOLUME, "at": "/data", "size": "128Mi", "keep": true}],
        // Several nodes qualify, so only the volume keeps the database in place. Those behind NAT cannot be cut off singly.
        "constraints": {"node.name": ["w1", "w2", "w3"]},
        "publish": format!("0.0.0.0:{PORT}:{PORT}"),
        "health": {"tcp": PORT, "interval": "1s", "retries": 60, "start_period": "5m"},
        "grace": "1m",
        "update": {"drain": "200ms"},
    });
    let file = operator.place.write("db.json", spec.to_string());
    operator.retry(&["workload", "apply", &file, "--detach"])
}

/// Returns the name of the database's node, or an error unless the rollout is complete and the instance is ready.
pub fn ready_node(operator: &Operator) -> Result<String> {
    let mut view = operator.get("workload", NAME)?;
    view["spec"].take();
    ensure!(
        view["rollout"]["phase"] == "COMPLETE",
        "the rollout is incomplete: {view}"
    );
    let mut instances = view["instances"].as_array().into_iter().flatten();
    let node = instances
        .find(|instance| instance["ready"] == true && instance["revision"] == view["revision"])
        .and_then(|instance| instance["node"].as_str())
        .with_context(|| format!("no instance is ready: {view}"))?;
    Ok(node.to_owned())
}
