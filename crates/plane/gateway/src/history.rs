//! Searches the event log, newest first, for why a task was retried or how often a node went
//! offline.

use std::collections::BTreeMap;

use prism_state::{EventRecord, State, Subject, TaskView, decode_event, event_key, events_prefix};
use prism_store::{Key, KeyRange};
use prism_types::{JobId, NodeId, Reason, TaskRef, TaskState};

use crate::api_error::ApiResult;
use crate::app::App;
use crate::{attempts, logs, tasks};

/// Events that are read from the store at once.
const PART: u64 = 256;
/// Events that are looked at in all.
const LOOK: u64 = 4_096;

/// The newest events that are wanted, at most `most`, the newest first; of those that are long ago none may be found.
pub(crate) async fn newest(
    app: &App,
    most: usize,
    wanted: impl Fn(&EventRecord) -> bool,
) -> ApiResult<Vec<EventRecord>> {
    let (first, next) = app
        .control
        .read(|s| (s.meta().events_first, s.meta().events_next))
        .await;
    let first = first.max(next.saturating_sub(LOOK));
    let (mut end, mut found) = (next, Vec::new());
    while end > first && found.len() < most {
        let start = end.saturating_sub(PART).max(first);
        let mut range = KeyRange::prefix(Key::from(events_prefix().to_owned()));
        range.start = Key::from(event_key(start));
        range.end = Some(Key::from(event_key(end)));
        let count = usize::try_from(end - start).unwrap_or(usize::MAX);
        let page = app.control.store().range(range, None, count).await?;
        for item in page.items.iter().rev() {
            let event = decode_event(&item.key, &item.value)?;
            if wanted(&event) && found.len() < most {
                found.push(event);
            }
        }
        end = start;
    }
    Ok(found)
}

/// How a task of a job fails that is not well now, if there is one: `task 3, attempt 2: exit code 1: no such file`. One that is over
/// comes first, then one that is tried again.
pub(crate) async fn failure(app: &App, job: JobId) -> ApiResult<Option<String>> {
    let not_well = |state: &State| {
        // Another cluster's message already names the failed task.
        let known = state.job(job).filter(|job| job.remote().is_none())?;
        let counts = known.counts();
        let tasks = || known.cells(0).take(COUNTED);
        let failed = || tasks().find(|(_, task)| task.state == TaskState::Failed);
        let again = || {
            tasks().find(|(_, task)| {
                task.failures > 0 && task.state != TaskState::Completed
                    || task.losses > 0 && !task.state.is_final()
            })
        };
        let any = counts.of(TaskState::Failed) > 0;
        let (index, _) = any.then(failed).flatten().or_else(again)?;
        let task = state.task(job, index)?;
        let item = tasks::item(known.spec(), task.index)
            .or_else(|| Some(format!("named {}", tasks::name(known.spec(), task.index)?)));
        Some((task, item))
    };
    let Some((task, item)) = app.control.read(not_well).await else {
        return Ok(app.control.read(|s| mended_since(s, job)).await);
    };
    let index = task.index;
    let named = match item {
        Some(item) => format!(
            "task {index} ({})",
            item.chars().take(80).collect::<String>()
        ),
        None => format!("task {index}"),
    };
    if task.failures == 0 && !task.state.is_final() {
        let last = |s: &State| s.job(job)?.attempts(index).last().map(attempts::describe);
        let cause = app.control.read(last).await;
        let cause = cause.map_or_else(String::new, |cause| format!(" ({cause})"));
        return Ok(Some(format!(
            "{named} was lost and restarts from the beginning{cause}"
        )));
    }
    if let Some(said) = last_failure(app, job, &task).await? {
        return Ok(Some(format!("{named}, {said}")));
    }
    // The result of one that is over is kept for as long as the job.
    let Some(row) = tasks::rows(app, job, index, 1).await.pop() else {
        return Ok(None);
    };
    let mut records = tasks::records(app, job, index, 0).await?;
    let record = tasks::record_of(&row, &mut records);
    let why = record.and_then(|record| tasks::message(&record));
    Ok(why.map(|why| format!("{named}, attempt {}: {why}", row.task.attempt)))
}

/// How a task failed last: `attempt 2: exit code 1: no such file`. Of one that is FAILED perhaps only its result tells.
pub(crate) async fn last_failure(
    app: &App,
    job: JobId,
    task: &TaskView,
) -> ApiResult<Option<String>> {
    let went_on = matches!(
        task.state,
        TaskState::Assigned | TaskState::Running | TaskState::Completed
    );
    let (index, attempt) = (task.index, task.attempt.saturating_sub(u32::from(went_on)));
    let of_task =
        |event: &EventRecord| event.subject == Subject::Task(job, index) && event.reason.is_some();
    let event = newest(app, 1, of_task).await?.pop();
    // A job tells of its first failures only, so the newest event may be that of an earlier attempt.
    let is_last =
        |event: &EventRecord| event.attempt.is_some_and(|failed| failed.number == attempt);
    if task.state == TaskState::Failed || event.as_ref().is_some_and(is_last) {
        return Ok(event
            .filter(is_last)
            .map(|event| with_due_time(&event, task)));
    }
    // Else the last one may have been interrupted.
    if task.failures == 0 || task.failures != attempt && event.is_some() {
        return Ok(event.map(|event| event.message_without_retry().to_owned()));
    }
    let why = task
        .reason
        .map_or(String::new(), |reason| format!(" ({reason})"));
    Ok(Some(
        match logs::error_of(
            app,
            TaskRef {
                job,
                index,
                attempt,
            },
        )
        .await
        {
            Some(error) => format!("attempt {attempt}{why}: {error}"),
            None => format!(
                "attempt {attempt}{why}: see prismctl job logs {job}.{index} --attempt {attempt} --stderr"
            ),
        },
    ))
}

/// The event of a failure has the wait as it was then.
fn with_due_time(event: &EventRecord, task: &TaskView) -> String {
    let failure = event.message_without_retry();
    match task.due.filter(|_| task.state == TaskState::Retrying) {
        Some(due) => format!("{failure}; will retry at {}", due.utc()),
        None => failure.to_owned(),
    }
}

/// Tasks that are over, by where they ended.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FinishedTasks {
    pub(crate) completed: u32,
    pub(crate) failed: u32,
}

/// Tasks of which is counted how they ended.
const COUNTED: usize = 200_000;

/// How the tasks of these jobs ended on each node; of very many only the first are counted.
pub(crate) fn ended(
    state: &State,
    jobs: impl Iterator<Item = JobId>,
) -> BTreeMap<NodeId, FinishedTasks> {
    let mut found: BTreeMap<NodeId, FinishedTasks> = BTreeMap::new();
    let cells = jobs
        .filter_map(|job| state.job(job))
        .flat_map(|job| job.cells(0));
    for (_, task) in cells
        .take(COUNTED)
        .filter(|(_, task)| task.state.is_final())
    {
        let Some(node) = task.node().and_then(|number| state.node_id(number)) else {
            continue;
        };
        let on = found.entry(node).or_default();
        match task.state {
            TaskState::Completed => on.completed += 1,
            TaskState::Failed => on.failed += 1,
            _ => {}
        }
    }
    found
}

/// Where all tasks failed while others completed, as a sentence.
pub(crate) fn bad_nodes(state: &State, job: JobId) -> Option<String> {
    if state.job(job)?.counts().of(TaskState::Failed) == 0 {
        return None;
    }
    let ended = ended(state, std::iter::once(job));
    let completed: u32 = ended.values().map(|on| on.completed).sum();
    let bad = ended
        .iter()
        .filter(|(_, on)| on.failed > 1 && on.completed == 0);
    let named: Vec<String> = bad
        .filter_map(|(id, on)| {
            let name = &state.node(*id)?.record().name;
            Some(format!("all {} tasks on {name} failed", on.failed))
        })
        .take(4)
        .collect();
    (completed > 0 && !named.is_empty())
        .then(|| format!("{}; {completed} completed elsewhere", named.join(", ")))
}

/// Says so where a job was cancelled for others that have all completed since.
fn mended_since(state: &State, id: JobId) -> Option<String> {
    let record = state.job(id)?.record();
    let has_completed = |id: &JobId| {
        state
            .job(*id)
            .is_some_and(|job| record.accepts(*id, job.record().state))
    };
    let is_cut_off = record.cancel == Some(Reason::DependencyFailed) && !record.after.is_empty();
    (is_cut_off && record.after.iter().all(has_completed)).then(|| {
        format!("its dependencies have since completed; run it with: prismctl job retry {id}")
    })
}
