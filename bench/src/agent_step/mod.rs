//! `agent-step`: latency and throughput of durable steps, compared with Restate and DBOS, and the time of a replay,
//! compared with a release. `agent-sleep`: the time to wake an agent, and the memory of sleeping agents.
//!
//! All sides use the system's Python, their own SDK, the same disk and their default durability. They take turns after one
//! warm-up turn each. The programs time their own steps, so process start is excluded.
//!
//! The peers run an interrupted step again, so Prism's steps have `on_crash="retry"`. Its default step, which parks the
//! agent instead, is reported as `prism_parking`.
//!
//! The peers need root and `scripts/setup-test-host --restate`. Otherwise their metrics are `null`, with a reason under `skipped`.

mod compare;
mod dbos;
mod http;
mod memory;
pub mod prism;
mod replay;
mod restate;
mod samples;
mod wake;
mod warm;

use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use crate::Scale;
use crate::shell::Shell;
use crate::stats::block_on;
use compare::{StepCase, StepPeers, compare};
use dbos::DbosPeer;
use prism::AgentNode;
use restate::RestatePeer;

const TIMEOUT: Duration = Duration::from_secs(120);
/// The Python environment of both peers, which also has Restate's server.
const PEER_PROGRAMS: &str = "/opt/prism-test/restate/bin";

pub fn run(scale: Scale) -> Result<Value> {
    let mut metrics = json!({"quick": scale.quick, "skipped": {}});
    let mut shell = Shell::new()?;
    // The peers start before the runtime, whose threads must inherit their network namespace.
    let peers = start_peers(&mut shell, &mut metrics["skipped"])?;
    block_on(async {
        let node = AgentNode::start()?;
        if let Some(restate) = &peers.restate {
            metrics["restate"] = restate.deploy().await?;
        }
        if let Some(dbos) = &peers.dbos {
            metrics["dbos"] = dbos.describe().await?;
        }
        for (key, case) in cases(scale) {
            eprintln!("{} steps, {} at a time", case.kind, case.agents);
            metrics[key] = compare(&node, &peers, case, scale).await?;
        }
        drop(shell);
        drop(node);
        metrics["replay"] = replay::measure(scale).await?;
        Ok(metrics)
    })
}

pub fn run_sleep(scale: Scale) -> Result<Value> {
    block_on(async {
        let node = AgentNode::start()?;
        let wake = wake::measure(&node, scale.pick(30, 2)).await?;
        let warm_wake = warm::measure(&node, scale).await?;
        drop(node);
        let sleeping = memory::measure(scale).await?;
        Ok(json!({"wake": wake, "warm_wake": warm_wake, "sleeping": sleeping}))
    })
}

pub fn run_warm_wake(scale: Scale) -> Result<Value> {
    block_on(async { warm::measure(&AgentNode::start()?, scale).await })
}

/// The check of a peer's journals finds each case by its length, so the step counts must differ.
fn cases(scale: Scale) -> [(&'static str, StepCase); 5] {
    let case = |kind, beside, agents, steps| StepCase {
        kind,
        beside,
        agents,
        steps,
    };
    let (parking, many) = (Some("parking"), scale.pick(64, 4));
    [
        ("one_agent", case("empty", parking, 1, scale.pick(600, 50))),
        (
            "many_agents",
            case("empty", parking, many, scale.pick(100, 25)),
        ),
        (
            "large_result",
            case("result_2_kib", None, 1, scale.pick(400, 20)),
        ),
        (
            "result_8_kib",
            case("result_8_kib", Some("empty"), 1, scale.pick(500, 15)),
        ),
        (
            "sqlite_row",
            case("sqlite_row", None, 1, scale.pick(200, 10)),
        ),
    ]
}

/// Starts the installed peers in a network namespace that has only loopback, and moves the caller there.
fn start_peers(shell: &mut Shell, skipped: &mut Value) -> Result<StepPeers> {
    let can_isolate = shell.time("unshare --net ip link set lo up").is_ok();
    let mut is_usable = |name: &str, is_installed: bool| {
        let reason = match (is_installed, can_isolate) {
            (true, true) => return true,
            (false, _) => "not installed; run `sudo scripts/setup-test-host --restate`",
            (_, false) => "cannot create a network namespace; that needs root, unshare and ip",
        };
        eprintln!("skipping {name}: {reason}");
        skipped[name] = json!(reason);
        false
    };
    let restate = is_usable("restate", RestatePeer::is_installed());
    let dbos = is_usable("dbos", DbosPeer::is_installed());
    if restate || dbos {
        shell.isolate_network()?;
    }
    Ok(StepPeers {
        restate: restate.then(|| RestatePeer::start(shell)).transpose()?,
        dbos: dbos.then(|| DbosPeer::start(shell)).transpose()?,
    })
}
