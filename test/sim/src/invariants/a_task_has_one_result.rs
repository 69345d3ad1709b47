//! Invariant: a finished task has exactly one accepted result, which a worker produced in that attempt.

use std::collections::BTreeMap;

use prism_state::{State, decode_results, job_results_prefix};
use prism_store::{KeyRange, Table};
use prism_types::{NodeId, NodeNo, RunReport, StopCause, TaskRef, TaskState};

use super::CheckResult;

/// The outcome of every attempt that actually ran, by worker.
#[derive(Debug, Default)]
pub struct Runs {
    ended: BTreeMap<(NodeId, TaskRef), Vec<RunResult>>,
    removed_nodes: BTreeMap<NodeNo, NodeId>,
}

/// A run's exit report and printed result.
type RunResult = (RunReport, Option<String>);

impl Runs {
    /// Keeps the identity of a node that is being removed from the state.
    pub fn remember_node(&mut self, no: NodeNo, id: NodeId) {
        self.removed_nodes.insert(no, id);
    }

    /// Records a finished run.
    pub fn ended(&mut self, node: NodeId, task: TaskRef, report: &RunReport, result: Option<&str>) {
        let all = self.ended.entry((node, task)).or_default();
        all.push((report.clone(), result.map(str::to_owned)));
    }

    /// Checks that every task has the right number of results, each produced by a real run.
    pub fn check(&self, state: &State, table: &Table) -> CheckResult {
        for job in state.jobs() {
            let prefix = KeyRange::prefix(job_results_prefix(job.id()));
            let page = table.range(&prefix, None, usize::MAX);
            let page = page.map_err(|e| e.to_string())?;
            let mut counted: BTreeMap<u32, u32> = BTreeMap::new();
            for item in &page.items {
                let records = decode_results(&item.key, &item.value).map_err(|e| e.to_string())?;
                for record in records {
                    let Some(view) = state.task(job.id(), record.index) else {
                        return Err(format!("{}: a result of no task", job.id()));
                    };
                    if !record.is_current(&view) {
                        continue;
                    }
                    *counted.entry(record.index).or_default() += 1;
                    let task = TaskRef {
                        job: job.id(),
                        index: record.index,
                        attempt: record.attempt,
                    };
                    let node = state
                        .node_id(record.node)
                        .or(self.removed_nodes.get(&record.node).copied());
                    self.check_provenance(node, task, &record.report, record.result.as_deref())?;
                }
            }
            for (index, cell) in job.cells(0) {
                let results = counted.get(&index).copied().unwrap_or(0);
                let is_valid = match cell.state {
                    TaskState::Completed | TaskState::Failed => results == 1,
                    TaskState::Cancelled => results <= 1,
                    _ => results == 0,
                };
                if !is_valid {
                    let state = cell.state;
                    let id = job.id();
                    return Err(format!(
                        "{id}: task {index} is {state} with {results} results"
                    ));
                }
            }
        }
        Ok(())
    }

    fn check_provenance(
        &self,
        node: Option<NodeId>,
        task: TaskRef,
        report: &RunReport,
        result: Option<&str>,
    ) -> CheckResult {
        let is_synthesized = matches!(
            report.cause,
            StopCause::Lost | StopCause::Requested | StopCause::StartFailed
        );
        if is_synthesized && result.is_none() {
            return Ok(());
        }
        let runs = node.and_then(|node| self.ended.get(&(node, task)));
        let found = runs
            .into_iter()
            .flatten()
            .any(|(ran, printed)| ran == report && printed.as_deref() == result);
        match found {
            true => Ok(()),
            false => Err(format!(
                "the result of task {} of {} in attempt {} is not what its node produced in that attempt",
                task.index, task.job, task.attempt
            )),
        }
    }
}
