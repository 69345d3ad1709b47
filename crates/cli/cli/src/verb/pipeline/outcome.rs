//! Reports how a run finished: the errors of its failed stages, and the exit status.

use prism_api::{PipelineView, StageView, routes};
use prism_types::{JobState, StageState, TaskState};

use crate::environment::print_failure_hints;
use crate::exit::Exit;
use crate::listing::fetch_all;
use crate::missing_files::Origin;
use crate::output::CliOutput;
use crate::server::Server;

fn failed_stages(run: &PipelineView) -> impl Iterator<Item = &StageView> {
    run.stages
        .iter()
        .filter(|it| it.status == StageState::Failed)
}

/// The exit status of a finished run. A failed run has that of its worst stage.
pub fn exit_status(run: &PipelineView) -> Exit {
    let is_partial = |stage: &StageView| {
        let counts = stage.counts.as_ref();
        counts.is_some_and(|it| (1..it.total).contains(&it.completed))
    };
    match run.status {
        JobState::Failed if failed_stages(run).map(is_partial).min() == Some(true) => Exit::Partial,
        status => crate::verb::job::exit_status(status),
    }
}

/// Prints the error of each failed stage, and how to continue.
pub async fn note_failures(run: &PipelineView, origin: &Origin, server: &Server, out: &CliOutput) {
    for stage in failed_stages(run) {
        note_failure(stage, origin, server, out).await;
    }
    match run.status {
        JobState::Failed => out.note(
            "to continue, fix the cause and run the file again; cached tasks are not repeated",
        ),
        JobState::Cancelled => out.note("the run was cancelled; to continue, run the file again"),
        _ => {}
    }
}

async fn note_failure(stage: &StageView, origin: &Origin, server: &Server, out: &CliOutput) {
    let (name, id) = (&stage.name, stage.job.map(|id| id.to_string()));
    let tasks = match &id {
        Some(id) => {
            let failed = routes::JobTasks.at(id).query("state", TaskState::Failed);
            fetch_all(server, failed, 1).await.unwrap_or_default()
        }
        None => Vec::new(),
    };
    let (Some(id), Some(task)) = (id, tasks.first()) else {
        let why = stage.message.as_deref().unwrap_or("its cause is unknown");
        return out.note(&format!("stage {name} failed: {why}"));
    };
    let why = task.message.as_ref().or(stage.message.as_ref());
    let (index, why) = (task.index, why.map_or("", String::as_str));
    out.note(&format!(
        "stage {name} failed in task {index}: {why}\nsee its output: prismctl logs {id} --task {index}"
    ));
    if let Ok(job) = server.call(routes::JobGet.at(&id)).await
        && let Some(Ok(spec)) = job.spec.map(serde_json::from_value)
    {
        print_failure_hints(server, &id, &spec, origin, out).await;
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{counts, half_done};
    use super::*;

    #[test]
    fn a_failed_run_exits_like_the_job_of_its_failed_stage() {
        let mut run = half_done();
        (run.status, run.stages[1].status) = (JobState::Failed, StageState::Failed);
        for (tasks, exit) in [
            (Some(counts(0, 0, 24, 24)), Exit::Failure),
            (Some(counts(23, 0, 1, 24)), Exit::Partial),
            (None, Exit::Failure),
        ] {
            run.stages[1].counts = tasks;
            assert_eq!(exit_status(&run), exit);
        }
    }
}
