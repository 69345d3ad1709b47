//! Commits the growth of meters in batches, reads the meters that nodes have not reported, and lets
//! agents continue once their limits allow it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use prism_background::CallOutcome;
use prism_protocol::rpc;
use prism_state::{DataFormat, ModelCommand, State};
use prism_telemetry::{catalog, global};
use prism_types::{ConditionKind, Id, NodeId, Reason};

use crate::Control;

const INTERVAL: Duration = Duration::from_secs(2);
/// The rounds between compactions. An upgrade can raise an agent's budget, so they also look for
/// agents to continue.
const ROUNDS_PER_COMPACTION: u64 = 30;
/// If a node's daemon restarted together with the leader, its meters need this time to reconnect.
const METER_RECONNECT_TIME: Duration = Duration::from_secs(1);
const RECOVERY_PAUSE: Duration = Duration::from_millis(100);
const CALL_WAIT: Duration = Duration::from_secs(2);
const MAX_ROWS: usize = 50_000;
/// The agents whose commands are queued together.
const BATCH_AGENTS: usize = 256;

/// Runs for as long as the leader does.
pub(crate) async fn run(control: Control) {
    recover(&control).await;
    let mut runner = control
        .runner(ConditionKind::ClusterMaintenance.of("model usage"))
        .every(INTERVAL);
    let mut rounds = 0_u64;
    loop {
        runner.pause().await;
        rounds += 1;
        let compacts = rounds.is_multiple_of(ROUNDS_PER_COMPACTION);
        runner.round(round(&control, compacts)).await;
    }
}

/// Learns the calls that an earlier leader admitted.
async fn recover(control: &Control) {
    let is_waiting = || {
        let admission = control.call_admission();
        admission.awaited_nodes(control.steady()).next().is_some()
    };
    let mut pause = METER_RECONNECT_TIME;
    while is_waiting() {
        tokio::time::sleep(pause).await;
        read_meters(control, BTreeSet::new()).await;
        pause = RECOVERY_PAUSE;
    }
}

async fn round(control: &Control, compacts: bool) -> CallOutcome {
    if !control.read(State::records_model_usage).await {
        return Ok(());
    }
    let hosts = control.read(|state| match compacts {
        true => state.nodes_of_removed_model_work(state.time()),
        false => BTreeSet::new(),
    });
    let metered = read_meters(control, hosts.await).await;
    control.try_commit_model_usage().await?;
    control.call_admission().expire(control.steady());
    let refusals = control.call_admission().take_refusals();
    for (cause, count) in refusals {
        global().add(&catalog::MODEL_CALLS_REFUSED, [cause.as_str()], count);
    }
    let limits_changed = &control.shared.model_calls.limits_changed;
    if limits_changed.swap(false, Ordering::SeqCst) || compacts {
        continue_agents(control).await?;
    }
    if compacts {
        for command in [
            ModelCommand::ReleaseOwners(metered),
            ModelCommand::Compact { max_rows: MAX_ROWS },
        ] {
            control.propose(command.into(), None).await?;
        }
    }
    Ok(())
}

/// Reads `nodes` and those that the admission needs. Returns the owners of the meters on each node
/// that answered.
async fn read_meters(
    control: &Control,
    mut nodes: BTreeSet<NodeId>,
) -> BTreeMap<NodeId, BTreeSet<Id>> {
    let calls = control.with_admission(move |admission, state, now| {
        nodes.extend(admission.nodes_to_read(now));
        nodes.retain(|node| state.node_supports(*node, DataFormat::Turns));
        Vec::from_iter(nodes.into_iter().map(|it| (it, rpc::ReadModelMeters {})))
    });
    let mut owners = BTreeMap::new();
    for (node, response) in control.call_nodes(calls.await, CALL_WAIT).await {
        let meters = match response {
            Ok(meters) => meters,
            Err(error) if error.reason == Reason::Unsupported => Vec::new(),
            // The next round asks again.
            Err(_) => continue,
        };
        control
            .with_admission(|admission, state, now| admission.hear_all(state, node, &meters, now))
            .await;
        owners.insert(node, meters.iter().map(|it| it.owner).collect());
    }
    owners
}

async fn continue_agents(control: &Control) -> CallOutcome {
    let agents = control
        .read(|state| Vec::from_iter(state.agents_to_continue()))
        .await;
    for batch in agents.chunks(BATCH_AGENTS) {
        let proposals = batch
            .iter()
            .map(|id| control.propose(ModelCommand::ContinueAgent(*id).into(), None));
        futures::future::try_join_all(proposals).await?;
    }
    Ok(())
}
