//! Runs one kind of step on Prism and its peers in turns, and checks that each side recorded all steps.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::dbos::DbosPeer;
use super::prism::AgentNode;
use super::restate::RestatePeer;
use super::samples::StepSamples;
use crate::Scale;
use crate::stats::ratio;

/// The peers that this host can run.
pub struct StepPeers {
    pub restate: Option<RestatePeer>,
    pub dbos: Option<DbosPeer>,
}

/// Sequential steps in concurrent agents.
#[derive(Clone, Copy)]
pub struct StepCase {
    pub kind: &'static str,
    /// A second kind that only Prism runs, in the same turns.
    pub beside: Option<&'static str>,
    pub agents: usize,
    /// The steps of each agent in one turn.
    pub steps: u64,
}

/// A speedup above 1 favours Prism.
pub async fn compare(
    node: &AgentNode,
    peers: &StepPeers,
    case: StepCase,
    scale: Scale,
) -> Result<Value> {
    // Neither peer saves a program's files.
    let has_peers = case.kind != "sqlite_row";
    let restate = peers.restate.as_ref().filter(|_| has_peers);
    let dbos = (peers.dbos.as_ref()).filter(|_| has_peers && case.agents == 1);
    let turns: u64 = 1 + scale.pick(5, 1);
    let names = Vec::from_iter((0..case.agents).map(|n| format!("steps-{}-{n}", case.steps)));
    let request = |kind| json!({"kind": kind, "steps": case.steps});
    for name in &names {
        node.start_python(name, "never").await?;
    }
    let mut samples = <[StepSamples; 4]>::default();
    for turn in 0..turns {
        let [on_prism, beside, on_restate, on_dbos] = &mut samples;
        for (samples, kind) in [(on_prism, Some(case.kind)), (beside, case.beside)] {
            let Some(kind) = kind else { continue };
            let calls = names.iter().map(|name| node.run_steps(name, request(kind)));
            let measured = samples.measure(&node.processes(), calls).await;
            measured.context("cannot measure Prism")?;
        }
        if let Some(restate) = restate {
            let calls = (0..case.agents).map(|agent| restate.run_steps(agent, request(case.kind)));
            let measured = on_restate.measure(&restate.processes(), calls).await;
            measured.context("cannot measure Restate")?;
        }
        if let Some(dbos) = dbos {
            let calls = std::iter::once(dbos.run_steps(request(case.kind)));
            let measured = on_dbos.measure(&dbos.processes(), calls).await;
            measured.context("cannot measure DBOS")?;
        }
        if turn == 0 {
            samples = Default::default();
        }
    }
    let kinds = 1 + u64::from(case.beside.is_some());
    for name in &names {
        let recorded = node.recorded_steps(name).await?;
        check_count("Prism's steps", recorded, turns * kinds * case.steps)?;
        node.cancel(name).await?;
    }
    if let Some(restate) = restate {
        let journals = restate.journals_with(case.steps).await?;
        check_count("Restate's journals", journals, turns * case.agents as u64)?;
    }
    if let Some(dbos) = dbos {
        check_count(
            "DBOS's workflows",
            dbos.workflows_with(case.steps).await?,
            turns,
        )?;
    }
    Ok(report(case, samples.map(StepSamples::summary)))
}

fn check_count(subject: &str, recorded: u64, expected: u64) -> Result<()> {
    ensure!(
        recorded == expected,
        "{recorded} of {subject} are complete, instead of {expected}"
    );
    Ok(())
}

fn report(case: StepCase, [prism, beside, restate, dbos]: [Value; 4]) -> Value {
    let divide = |a: &Value, b: &Value, key: &str| ratio(a[key].as_f64()?, b[key].as_f64()?);
    let mut metrics = json!({
        "agents": case.agents,
        "prism": prism,
        "restate": restate,
        "dbos": dbos,
        "p50_speedup": divide(&restate, &prism, "p50_ms"),
        "p99_speedup": divide(&restate, &prism, "p99_ms"),
        "throughput_speedup": divide(&prism, &restate, "steps_per_s"),
        "dbos_p50_speedup": divide(&dbos, &prism, "p50_ms"),
        "dbos_p99_speedup": divide(&dbos, &prism, "p99_ms"),
    });
    if let Some(kind) = case.beside {
        metrics[format!("p50_ratio_to_{kind}")] = json!(divide(&prism, &beside, "p50_ms"));
        metrics[format!("prism_{kind}")] = beside;
    }
    metrics
}
