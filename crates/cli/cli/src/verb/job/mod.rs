//! `job`: subcommand definitions and job tables.

pub mod after;
mod cancel;
mod download;
pub mod files;
mod image_digest;
pub mod local_runs;
mod logs;
mod map_input;
mod missing_results;
pub mod remote;
mod remove;
mod result_lines;
mod results;
mod retry;
mod submission_args;
mod submit;
mod update;
mod wait;
mod wait_all;

use clap::Subcommand;
use prism_api::{ApiRequest, JobView, routes};
use prism_types::{JobId, JobState, LEASE_KILL, LEASE_WAIT, Millis, TimeMs};
use serde_json::Value;

use crate::exit::{CliResult, Exit, Failure};
use crate::listing::{ListArgs, show};
use crate::output::{CliOutput, Column, Table, human};
use crate::server::{Server, now, typed};

pub use cancel::active_namesakes;
pub(crate) use logs::{LogsArgs, MixedAttempts, copy_to, follow_output, index_of};
pub use missing_results::MissingResults;
pub use prism_local_runs::labels::{IMAGE_LABEL, RUN_LABEL, UNNAMED, WORK_LABEL, WRITES_LABEL};
pub use remove::{RemoveArgs, remove, remove_local};
pub use results::{compact, csv, parse_line, table as task_table};
pub use submission_args::{SubmissionArgs, command_field, files_field};
pub use submit::{
    SubmittedJob, note_unusable_pools, send, submit_if_schedulable, submitted,
    unschedulable_warning, warn_unschedulable,
};
pub use update::UpdateArgs;
pub use wait::{JobFollower, POLL_MIN, WaitArgs, best, exact, exit_status, interruptible, scalar};
pub use wait::{StallExplainer, outcome_unknown};

/// Note shown when a user submits work with `--timeout`.
pub const TIMEOUT_NOTE: &str =
    "--timeout applies to server requests; use --time-limit to limit a task's run time";

/// Submit and manage jobs, and read their results.
#[derive(Subcommand, Debug)]
#[command(after_help = "\
Examples:
  prismctl job submit examples/hello-job/job.yaml --wait
  prismctl job submit --array 1000 --wait -- sh -c 'echo $PRISM_TASK_INDEX'
  prismctl job ls --state RUNNING --watch
  prismctl job results hello -o ndjson
  prismctl job logs hello --task 3 --follow

Refer to a job by ID or name. A name selects the newest job with that name.")]
pub enum JobCommand {
    /// Submit a job file, script or command
    Submit(Box<submit::SubmitArgs>),
    /// List jobs, newest first, sweeps included
    Ls {
        #[command(flatten)]
        list: ListArgs,
        #[command(flatten)]
        which: FilterArgs,
    },
    /// Show one job
    Get {
        /// Job ID or name
        job: String,
    },
    /// Wait for jobs to finish, showing progress
    Wait(wait::WaitArgs),
    /// Print the recorded result of each task, by index
    Results(results::ResultsArgs),
    /// Print the output of one task or of all tasks
    Logs(logs::LogsArgs),
    /// List or download the output files of tasks
    Files(files::FilesArgs),
    /// Cancel jobs or individual tasks; completed tasks keep their results
    Cancel(cancel::CancelArgs),
    /// Retry failed and cancelled tasks
    Retry(retry::RetryArgs),
    /// Change the concurrency, time limit or priority of an active job or sweep
    Update(UpdateArgs),
    /// Stop scheduling a job's tasks; running tasks continue
    Pause {
        /// Job ID or name
        job: String,
    },
    /// Resume a paused job
    Resume {
        /// Job ID or name
        job: String,
    },
    /// Remove finished jobs with their results and output
    Rm(RemoveArgs),
}

impl JobCommand {
    /// Whether the subcommand works without the job being executed.
    pub fn needs_no_run(&self) -> bool {
        match self {
            Self::Get { .. } | Self::Files(_) => true,
            Self::Results(args) => !args.follow,
            Self::Logs(args) => !args.follow,
            _ => false,
        }
    }

    /// Rewrites `NAME.3` as `NAME --task 3` for `job logs`.
    pub fn split_task(&mut self) {
        if let Self::Logs(args) = self {
            args.split_task();
        }
    }

    /// Uses `--timeout` as the time limit of `job wait`. For `submit`, `retry` and `update`, points to `--time-limit` instead.
    pub fn limit(&mut self, limit: Millis, out: &CliOutput) {
        match self {
            Self::Wait(args) => {
                args.time_limit.get_or_insert(limit);
            }
            Self::Submit(_) | Self::Retry(_) | Self::Update(_) => out.note(TIMEOUT_NOTE),
            _ => {}
        }
    }

    /// The jobs that the subcommand refers to. Empty if it also selects a group.
    pub fn names(&self) -> Vec<String> {
        match self {
            Self::Wait(args) if args.group.is_none() => args.jobs.clone(),
            Self::Cancel(args) if args.group.is_none() => args.jobs.clone(),
            Self::Wait(_) | Self::Cancel(_) => Vec::new(),
            Self::Rm(args) => args.names.clone(),
            Self::Retry(args) => args.jobs.clone(),
            _ => self.about().0.into_iter().collect(),
        }
    }

    /// The first job named, and whether the subcommand modifies state.
    pub fn about(&self) -> (Option<String>, bool) {
        match self {
            Self::Submit(_) => (None, true),
            Self::Ls { .. } => (None, false),
            Self::Get { job } => (Some(job.clone()), false),
            Self::Wait(args) => (args.jobs.first().cloned(), false),
            Self::Results(args) => (Some(args.job.clone()), false),
            Self::Files(args) => (Some(args.job.clone()), false),
            Self::Logs(args) => (Some(args.job.clone()), false),
            Self::Cancel(args) => (args.jobs.first().cloned(), true),
            Self::Retry(which) => (which.jobs.first().cloned(), true),
            Self::Rm(args) => (args.names.first().cloned(), args.names.len() == 1),
            Self::Update(args) => (Some(args.job.clone()), true),
            Self::Pause { job } | Self::Resume { job } => (Some(job.clone()), true),
        }
    }
}

/// Selects tasks of a job; all by default.
#[derive(clap::Args, Debug)]
struct TaskSelection {
    /// Select tasks by index, such as 2,5,7-9, or by name
    #[arg(
        long = "task",
        visible_alias = "tasks",
        value_name = "NUMBERS",
        value_delimiter = ','
    )]
    tasks: Vec<String>,
}

/// Builds a request for a job, or for selected tasks of it.
fn tasks_request(
    route: ApiRequest<(), JobView>,
    job: &str,
    tasks: &[String],
) -> ApiRequest<(), JobView> {
    let (mut job, mut tasks) = (job.to_owned(), tasks.to_vec());
    if let Some((name, task)) = job.rsplit_once('.')
        && tasks.is_empty()
    {
        tasks.push(task.to_owned());
        job.truncate(name.len());
    }
    let tasks = (!tasks.is_empty()).then(|| tasks.join(","));
    route.at(job).maybe("tasks", tasks)
}

/// Filters for lists of jobs and sweeps.
#[derive(clap::Args, Debug)]
pub struct FilterArgs {
    /// Filter by state
    #[arg(long, value_parser = state)]
    state: Option<JobState>,
    /// Filter by name
    #[arg(long)]
    name: Option<String>,
    /// Filter by group
    #[arg(long)]
    group: Option<String>,
    /// Filter by the name or ID of the submitting token
    #[arg(long, value_name = "TOKEN")]
    owner: Option<String>,
}

impl FilterArgs {
    /// Adds the filters to a request.
    pub fn apply_filters<R>(&self, request: ApiRequest<(), R>) -> ApiRequest<(), R> {
        request
            .maybe("state", self.state)
            .maybe("name", self.name.as_ref())
            .maybe("group", self.group.as_ref())
            .maybe("owner", self.owner.as_ref())
    }
}

/// Parses the state of a job or of a pipeline's run.
pub(crate) fn state(s: &str) -> Result<JobState, String> {
    let found = JobState::ALL
        .iter()
        .find(|j| j.as_str().eq_ignore_ascii_case(s));
    found.copied().ok_or_else(|| {
        let all: Vec<_> = JobState::ALL.iter().map(|j| j.as_str()).collect();
        format!("expected one of {}", all.join(", "))
    })
}

/// Runs a `job` subcommand.
pub async fn run(command: JobCommand, server: &Server, out: &CliOutput) -> CliResult {
    let takes_whole_job = matches!(
        command,
        JobCommand::Get { .. } | JobCommand::Wait(_) | JobCommand::Results(_)
    );
    if let Some(named) = command.about().0.filter(|_| takes_whole_job)
        && let Some((job, _)) = named.rsplit_once('.')
        && server.has_job(job).await
    {
        let text = format!("{named} is a task, but this command takes a job");
        return Err(Failure::internal(text)
            .with_reason(prism_types::Reason::NotFound, "")
            .next(format!(
                "use {job}, or inspect the task: prismctl explain {named}"
            )));
    }
    match command {
        JobCommand::Submit(args) => return submit::run(*args, server, out).await,
        JobCommand::Ls { list, which } => {
            let request = which.apply_filters(list.apply_filters(routes::JobList));
            show(server, out, request, list.limit, list.watch, listing).await?;
        }
        JobCommand::Get { job } => {
            let (job, response) = server.fetch(routes::JobGet.at(job)).await?;
            print_job(&response, out)?;
            note_waiting(&job, server, out).await;
        }
        JobCommand::Wait(args) => return wait_all::all(&args, Some(server), out).await,
        JobCommand::Results(args) => return results::run(&args, server, out).await,
        JobCommand::Logs(args) => return logs::run(&args, server, out).await,
        JobCommand::Files(args) => return files::run(&args, server, out).await,
        JobCommand::Cancel(args) => cancel::cancel(&args, server, out).await?,
        JobCommand::Retry(args) => retry::run(&args, server, out).await?,
        JobCommand::Rm(args) => remove(&args, routes::JobRemove, server, out).await?,
        JobCommand::Update(args) => {
            let request = args.apply(routes::JobUpdate.at(&args.job));
            let id = server.call(request).await?.id.to_string();
            // Only a single job's view has the spec with the new limits.
            send_and_print(routes::JobGet.at(id), server, out).await?;
            args.note_effects(server, out).await;
        }
        JobCommand::Pause { job } => send_and_print(routes::JobPause.at(job), server, out).await?,
        JobCommand::Resume { job } => {
            send_and_print(routes::JobResume.at(job), server, out).await?
        }
    }
    Ok(Exit::Ok)
}

/// Prints why an active job has no running tasks.
async fn note_waiting(job: &JobView, server: &Server, out: &CliOutput) {
    if !job.status.is_final()
        && job.counts.running + job.counts.assigned == 0
        && job.message.is_none()
        && let Ok(explained) = server.explain(&job.id.to_string()).await
    {
        out.note(&super::explain::one_line(explained));
    }
}

/// A hint to use `--follow` for an unfinished job. Empty for an embedded node, which executes
/// nothing when started only to read.
fn follow_hint(server: &Server) -> &'static str {
    match server.is_embedded {
        true => "",
        false => "; --follow waits for the rest",
    }
}

/// Resolves a job to its ID, because a newer job may take the name while the command runs.
async fn resolve_id(job: &str, server: &Server) -> Result<String, Failure> {
    if job.parse::<JobId>().is_ok() {
        return Ok(job.to_owned());
    }
    let job = server.call(routes::JobGet.at(job)).await?;
    Ok(job.id.to_string())
}

async fn send_and_print(
    request: ApiRequest<(), JobView>,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let response = server.request(request).await?;
    print_job(&response, out)
}

/// Prints one job.
///
/// # Errors
/// Fails if the response is not a job, or the output cannot be written.
pub fn print_job(response: &Value, out: &CliOutput) -> Result<(), Failure> {
    let job: JobView = typed(response)?;
    out.doc(response, || fields(&job, now()))
}

/// The state as lists show it.
pub fn state_label(status: JobState, paused: bool) -> String {
    if paused && !status.is_final() {
        format!("{status},PAUSED")
    } else {
        status.to_string()
    }
}

fn listing(items: Vec<JobView>) -> Table {
    let mut t = Table::new([
        ("id", Column::Whole),
        ("name", Column::Cut),
        ("kind", Column::Extra),
        ("status", Column::Whole),
        ("done", Column::Right),
        ("failed", Column::ExtraRight),
        ("age", Column::ExtraRight),
        ("owner", Column::Extra),
        ("cluster", Column::IfUsed),
    ]);
    let now = now();
    for job in items {
        t.row([
            job.id.to_string(),
            job.name.clone(),
            job.kind.to_string(),
            state_label(job.status, job.paused),
            format!(
                "{}/{}",
                job.counts.completed + job.counts.failed,
                job.counts.total
            ),
            job.counts.failed.to_string(),
            human::age(job.created, now),
            job.owner.unwrap_or_default(),
            remote::cell(job.remote.as_ref()),
        ]);
    }
    t
}

fn fields(job: &JobView, now: TimeMs) -> Table {
    let mut t = Table::fields();
    t.row(["id", &job.id.to_string()]);
    t.row(["name", &job.name]);
    t.row(["namespace", &job.namespace]);
    if let Some(owner) = &job.owner {
        t.row(["owner", owner]);
    }
    t.row(["kind", job.kind.as_str()]);
    image_digest::add_rows(&mut t, job);
    if let Some(nodes) = &job.emulating_nodes {
        t.row(["emulated on", &nodes.join(", ")]);
    }
    if !job.task.is_empty() {
        t.row(["task", &job.task]);
    }
    t.row(["status", &state_label(job.status, job.paused)]);
    if let Some(message) = &job.message {
        t.row(["why", message]);
    }
    remote::add_rows(&mut t, job.remote.as_ref());
    add_count_rows(&mut t, &job.counts);
    add_limit_rows(&mut t, job);
    let single = job.spec.as_ref().map(|spec| &spec["single_instance"]);
    if single == Some(&Value::Bool(true)) {
        t.row([
            "single instance",
            &format!("a run is killed {LEASE_KILL} after its node's last acknowledged heartbeat; the next starts at least {LEASE_WAIT} after that heartbeat"),
        ]);
    }
    if !job.after.is_empty() {
        t.row(["after", &after::describe(job)]);
    }
    for input in job.inputs.iter().flatten() {
        t.row(["input", &after::describe_input(input)]);
    }
    let labels: Vec<String> = job
        .labels
        .iter()
        // Hide the internal labels of `prismctl run`.
        .filter(|(k, _)| {
            ![
                RUN_LABEL,
                IMAGE_LABEL,
                WORK_LABEL,
                WRITES_LABEL,
                prism_spec::REVISION_LABEL,
            ]
            .contains(&k.as_str())
        })
        .map(|(k, v)| format!("{k}={v}"))
        .collect();
    if !labels.is_empty() {
        t.row(["labels", &labels.join(", ")]);
    }
    t.row(["created", &human::timestamp(job.created)]);
    if let Some(started) = job.started {
        t.row(["started", &human::timestamp(started)]);
        t.row([
            "took",
            &human::duration(job.finished.unwrap_or(now).since(started)),
        ]);
    }
    t
}

/// Adds the settings that `job update` changes, if they are set.
fn add_limit_rows(t: &mut Table, job: &JobView) {
    let number = |field: &str| job.spec.as_ref()?[field].as_u64();
    if let Some(limit) = number("concurrency") {
        t.row(["concurrency", &human::count(limit)]);
    }
    if let Some(limit) = number("timeout") {
        t.row(["time limit", &Millis(limit).to_string()]);
    }
    if job.priority != 0 {
        t.row(["priority", &job.priority.to_string()]);
    }
}

fn add_count_rows(t: &mut Table, c: &prism_api::TaskCounts) {
    t.row(["tasks", &human::count(c.total)]);
    for (name, n) in [
        ("  queued", c.queued),
        ("  assigned", c.assigned),
        ("  running", c.running),
        ("  retrying", c.retrying),
        ("  completed", c.completed),
        ("  failed", c.failed),
        ("  cancelled", c.cancelled),
    ] {
        if n > 0 {
            t.row([name, &human::count(n)]);
        }
    }
}
