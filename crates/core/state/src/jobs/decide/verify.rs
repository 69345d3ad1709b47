//! Handles the successful runs of tasks with `verify: 2`: stores the first and compares the second with it.

use prism_types::{AttemptCause, JobId, NodeNo, OutputDigests, Reason, TaskState};
use sha2::{Digest, Sha256};

use super::{attempts, task};
use crate::decide::draft::ChangeBuilder;
use crate::{Cell, FirstRun, ResultRecord, TaskResult};

/// Characters of each result that a message quotes.
const EXCERPT_MAX: usize = 100;

/// Records a run that succeeded. Returns whether that completed the task.
pub(crate) fn succeeded(
    d: &mut ChangeBuilder<'_>,
    cell: Cell,
    reported: &TaskResult,
    mut record: ResultRecord,
) -> bool {
    let (id, index, state) = (reported.task.job, reported.task.index, d.state);
    let (Some(node), Some(job)) = (state.node_by_no(record.node), d.job(id)) else {
        return false;
    };
    let (node, first) = (&node.record, job.job.first_run(index));
    if let Some(reason) = job.stop_reason(index).filter(|_| first.is_none()) {
        record.result = None;
        record.report.add_detail("stopped before its second run");
        task::end(d, id, cell, record, TaskState::Cancelled, Some(reason));
        return false;
    }
    let Some(outputs) = reported.digests.clone() else {
        let why = format!("the run on node {} cannot be compared", node.name);
        fail(d, id, cell, record, &why);
        return false;
    };
    let result = reported.result.as_deref();
    let run = FirstRun {
        node: node.id,
        node_name: node.name.clone(),
        attempt: cell.attempt,
        result: result.map(sha256),
        excerpt: excerpt(result),
        outputs,
    };
    // A node can take the name of the first while it runs the second, which then replaces the first.
    let Some(first) = first.filter(|first| !first.ran_on(node)) else {
        requeue(d, cell, reported, record.node, run);
        return false;
    };
    let runs = format!(
        "{} (attempt {}) and {} (attempt {})",
        first.node_name, first.attempt, run.node_name, run.attempt
    );
    let differences = differences(first, &run);
    if !differences.is_empty() {
        let why = format!("the runs on {runs} differ in {}", differences.join(" and "));
        fail(d, id, cell, record, &why);
        return false;
    }
    record.report.add_detail(&format!("verified on {runs}"));
    task::end(d, id, cell, record, TaskState::Completed, None);
    true
}

fn requeue(
    d: &mut ChangeBuilder<'_>,
    cell: Cell,
    reported: &TaskResult,
    no: NodeNo,
    run: FirstRun,
) {
    let task = reported.task;
    let Some(job) = d.job(task.job) else { return };
    job.set(task.index, cell.queued());
    job.put_first_run(task.index, run);
    attempts::record(d, task, no, AttemptCause::FirstRun, Some(&reported.report));
}

/// Fails the task without a retry, which could hide the difference. An unverified result is not kept.
fn fail(d: &mut ChangeBuilder<'_>, id: JobId, cell: Cell, mut record: ResultRecord, why: &str) {
    let (index, reason) = (record.index, Reason::VerificationFailed);
    let notes = std::mem::replace(&mut record.report.detail, why.to_owned());
    if !notes.is_empty() {
        record.report.add_detail(&notes);
    }
    record.result = None;
    task::failure_event(d, id, index, cell, reason, &record.report.detail, None);
    task::end(d, id, cell, record, TaskState::Failed, Some(reason));
}

fn differences(first: &FirstRun, second: &FirstRun) -> Vec<String> {
    let mut found = Vec::new();
    if first.result != second.result {
        found.push(match first.excerpt == second.excerpt {
            true => format!("the result (after its first {EXCERPT_MAX} characters)"),
            false => format!("the result ({} versus {})", first.excerpt, second.excerpt),
        });
    }
    let OutputDigests { files, stdout } = &second.outputs;
    if first.outputs.files != *files {
        found.push("the output files".to_owned());
    }
    // If only one run has this digest, another difference is the cause.
    if first.outputs.stdout != *stdout && found.is_empty() {
        found.push("standard output".to_owned());
    }
    found
}

fn sha256(text: &str) -> String {
    let digest = Sha256::digest(text);
    hex::encode(digest)
}

fn excerpt(result: Option<&str>) -> String {
    let text = result.unwrap_or("none");
    match text.char_indices().nth(EXCERPT_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
