//! Carries out the steps of the hub's state machine.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use prism_background::{CallFailure, CallOutcome, LoopRunner, node_conditions};
use prism_types::ConditionKind;
use tokio::time::{sleep_until, timeout};

use crate::table::{HubStep, JournalCheck};
use crate::{HubNode, MeterHub, RecordStore};

/// After this time without an answer, a request is replaced by one with newer totals.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn run(hub: &Arc<MeterHub>, node: &dyn HubNode) {
    let mut runner = LoopRunner::on_node(ConditionKind::NodeMaintenance.of("model usage"));
    let mut running = FuturesUnordered::new();
    loop {
        let (steps, wake, is_idle) = hub.update(|state, now| {
            let table = &mut state.table;
            (
                table.take_steps(now),
                table.next_wake(now),
                table.is_empty(),
            )
        });
        if is_idle {
            // Nothing is left to report, so an earlier failure no longer matters.
            runner.round_blocking(|| Ok(()));
        }
        running.extend(steps.into_iter().map(|step| perform(hub, node, step)));
        tokio::select! {
            () = hub.wake.notified() => {}
            () = sleep_until(wake.unwrap_or_else(Instant::now).into()), if wake.is_some() => {}
            Some(reported) = running.next() => {
                if let Some(outcome) = reported {
                    runner.round_blocking(|| outcome);
                }
            }
        }
    }
}

/// Returns the outcome if the step was a report.
async fn perform(hub: &Arc<MeterHub>, node: &dyn HubNode, step: HubStep) -> Option<CallOutcome> {
    match step {
        HubStep::Report(meters) => {
            let receipt = from_leader(node.report(meters)).await;
            let failure = receipt.as_ref().err().cloned();
            hub.update(|state, now| state.table.on_receipt(receipt.ok(), now));
            let failure = failure.map(|it| it.context("cannot report the totals of model calls"));
            return Some(failure.map_or(Ok(()), Err));
        }
        HubStep::Ask(request) => {
            let owner = request.snapshot.owner;
            let answer = from_leader(node.admit(request)).await;
            hub.update(|state, now| state.table.on_admission(owner, answer.ok(), now));
        }
        HubStep::Check(meter) => {
            let id = meter.identity.meter;
            let checked = on_disk(hub, move |records| records.check(meter)).await;
            let (check, abandoned) = checked.unwrap_or((JournalCheck::Unfinished, Vec::new()));
            abandoned.iter().for_each(|call| node.call_finished(call));
            hub.update(|state, now| state.table.on_checked(id, check, now));
        }
        HubStep::MarkRecorded(meters) => {
            // After a failure, the next daemon repeats the final snapshots.
            on_disk(hub, move |records| records.mark_recorded(&meters)).await;
            hub.update(|state, _| state.table.on_marked());
        }
    }
    None
}

async fn from_leader<T>(request: impl Future<Output = CallOutcome<T>>) -> CallOutcome<T> {
    let answer = timeout(LEADER_TIMEOUT, request).await;
    answer.unwrap_or_else(|_| Err(CallFailure::later("the leader did not answer")))
}

/// Runs `work` on a blocking thread, and reports its failure as a condition.
pub(crate) async fn on_disk<T: Send + 'static>(
    hub: &Arc<MeterHub>,
    work: impl FnOnce(&RecordStore) -> io::Result<T> + Send + 'static,
) -> Option<T> {
    let hub = hub.clone();
    let result = prism_spawn::blocking(move || work(hub.records())).await;
    let result = result.unwrap_or_else(|panic| Err(io::Error::other(panic)));
    let result = result.map_err(|e| CallFailure::later(e).context("cannot use the meters' files"));
    let key = ConditionKind::NodeMaintenance.of("model call records");
    node_conditions().report(key, &result);
    result.ok()
}
