//! `agent-step`: latency and throughput of durable steps, compared with Restate. Also the time to wake an agent, and the
//! memory of sleeping agents.
//!
//! Both sides use the system's Python, their own SDK, the same disk and their default durability. They take turns after one
//! warm-up turn each. The programs time their own steps, so process start is excluded.
//!
//! Restate needs root and `scripts/setup-test-host --restate`. Otherwise its metrics are `null`, with a reason under `skipped`.

mod http;
mod memory;
pub mod prism;
mod restate;
mod samples;
mod wake;
mod warm;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::Scale;
use crate::shell::Shell;
use crate::stats::{block_on, ratio};
use prism::AgentNode;
use restate::RestatePeer;
use samples::StepSamples;

const TIMEOUT: Duration = Duration::from_secs(120);

pub fn run(scale: Scale) -> Result<Value> {
    let mut metrics = json!({"quick": scale.quick, "skipped": {}});
    let mut shell = Shell::new()?;
    // Restate starts before the runtime, whose threads must inherit its network namespace.
    let restate = match RestatePeer::missing_requirement(&shell) {
        None => Some(RestatePeer::start(&mut shell)?),
        Some(reason) => {
            eprintln!("skipping restate: {reason}");
            metrics["skipped"]["restate"] = json!(reason);
            None
        }
    };
    block_on(async {
        let node = AgentNode::start()?;
        if let Some(restate) = &restate {
            metrics["restate"] = restate.deploy().await?;
        }
        // Restate's journals are told apart by their length, so the step counts must differ.
        let cases = [
            ("one_agent", "empty", 1, scale.pick(1_000, 50)),
            (
                "many_agents",
                "empty",
                scale.pick(64, 4),
                scale.pick(100, 25),
            ),
            ("large_result", "large_result", 1, scale.pick(500, 20)),
            ("sqlite_row", "sqlite_row", 1, scale.pick(200, 10)),
        ];
        for (key, kind, agents, steps) in cases {
            eprintln!("{kind} steps, {agents} at a time");
            // Restate does not save a handler's files.
            let peer = restate.as_ref().filter(|_| kind != "sqlite_row");
            metrics[key] = compare(&node, peer, kind, agents, steps, scale).await?;
        }
        drop(shell);
        metrics["wake"] = wake::measure(&node, scale.pick(30, 2)).await?;
        metrics["warm_wake"] = warm::measure(&node, scale).await?;
        drop(node);
        metrics["sleeping"] = memory::measure(scale).await?;
        Ok(metrics)
    })
}

pub fn run_warm_wake(scale: Scale) -> Result<Value> {
    block_on(async { warm::measure(&AgentNode::start()?, scale).await })
}

/// Runs `steps` sequential steps per turn in each of `agents` concurrent agents. A speedup above 1 favours Prism.
async fn compare(
    node: &AgentNode,
    restate: Option<&RestatePeer>,
    kind: &str,
    agents: usize,
    steps: u64,
    scale: Scale,
) -> Result<Value> {
    let turns: u64 = scale.pick(5, 1);
    let names: Vec<String> = (0..agents).map(|n| format!("steps-{steps}-{n}")).collect();
    let request = json!({"kind": kind, "steps": steps});
    for name in &names {
        node.start_python(name, "never").await?;
    }
    let [mut prism_stats, mut restate_stats] = <[StepSamples; 2]>::default();
    for turn in 0..=turns {
        let calls = names
            .iter()
            .map(|name| node.run_steps(name, request.clone()));
        prism_stats
            .measure(&node.processes(), calls)
            .await
            .context("cannot measure Prism")?;
        if let Some(restate) = restate {
            let calls = (0..agents).map(|agent| restate.run_steps(agent, request.clone()));
            restate_stats
                .measure(&restate.processes(), calls)
                .await
                .context("cannot measure Restate")?;
        }
        if turn == 0 {
            [prism_stats, restate_stats] = <[StepSamples; 2]>::default();
        }
    }
    let expected = (turns + 1) * steps;
    for name in &names {
        let recorded = node.recorded_steps(name).await?;
        ensure!(
            recorded == expected,
            "Prism recorded {recorded} of the {expected} steps of {name}"
        );
        node.cancel(name).await?;
    }
    if let Some(restate) = restate {
        let (journals, expected) = (
            restate.journals_with(steps).await?,
            (turns + 1) * agents as u64,
        );
        ensure!(
            journals == expected,
            "Restate recorded {journals} of {expected} journals with {steps} steps"
        );
    }
    let (prism_stats, restate_stats) = (
        prism_stats.summary(),
        json!(restate.map(|_| restate_stats.summary())),
    );
    let divide = |a: &Value, b: &Value, key: &str| ratio(a[key].as_f64()?, b[key].as_f64()?);
    Ok(json!({
        "agents": agents,
        "prism": prism_stats,
        "restate": restate_stats,
        "p50_speedup": divide(&restate_stats, &prism_stats, "p50_ms"),
        "p99_speedup": divide(&restate_stats, &prism_stats, "p99_ms"),
        "throughput_speedup": divide(&prism_stats, &restate_stats, "steps_per_s"),
    }))
}
