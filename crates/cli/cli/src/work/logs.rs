//! `logs`: passes the shared flags to the log reader of the work's kind.

use clap::Args;
use prism_api::{WorkType, routes};
use prism_types::Reason;

use super::NameArgs;
use super::find::{SearchScope, service_workload};
use crate::exit::{CliResult, Exit, Failure};
use crate::output::CliOutput;
use crate::server::Server;
use crate::verb::job::JobCommand;
use crate::verb::merged_log::LogFilterArgs;
use crate::verb::sandbox::reach::MemberArgs;
use crate::verb::{agent, build, job, pipeline, sandbox, stack, workload};

const ALL_WORK: SearchScope = SearchScope {
    kinds: WorkType::ALL,
    prefers_active: false,
};

/// Print or follow the output of work.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl logs web --follow --tail 10
  prismctl logs shop/db --since 1h --grep ERROR
  prismctl logs job/train --task 3

The program's standard error goes to standard error. By default, a job shows its
first task, a pipeline its failed or latest stage, a schedule its latest job,
and a sandbox its latest command.
--since, --until and --timestamps apply to workloads, stacks and agents.")]
pub struct WorkLogsArgs {
    #[command(flatten)]
    pub(super) name: NameArgs,
    /// Keep printing until the work finishes or is removed
    #[arg(short, long)]
    pub(super) follow: bool,
    #[command(flatten)]
    filter: LogFilterArgs,
    #[command(flatten)]
    member: MemberArgs,
    /// Print the standard output of every task of a job or sweep, in index order
    #[arg(long, conflicts_with = "task")]
    all: bool,
}

impl WorkLogsArgs {
    /// Refuses the flags that this kind does not have.
    fn check(&self, kind: WorkType) -> Result<(), Failure> {
        use WorkType::{Agent, Job, Pipeline, Schedule, Stack, Sweep, Workload};
        let has_tasks = matches!(kind, Job | Sweep | Pipeline | Schedule);
        let has_replicas = matches!(kind, Workload | Stack);
        let time_flag = self.filter.time_flag();
        let flags = [
            ("--task", self.member.task.is_some(), has_tasks),
            ("--all", self.all, has_tasks),
            ("--slot", self.member.slot.is_some(), has_replicas),
            ("--instance", self.member.instance.is_some(), has_replicas),
            (
                time_flag.unwrap_or_default(),
                time_flag.is_some(),
                has_replicas || kind == Agent,
            ),
        ];
        match flags
            .iter()
            .find(|(_, is_set, applies)| *is_set && !applies)
        {
            Some((flag, ..)) => Err(Failure::usage(format!(
                "{flag} does not apply to the logs of {}",
                kind.plural()
            ))
            .next("prismctl logs --help")),
            None => Ok(()),
        }
    }

    pub(super) fn for_job(&self, name: &str) -> Result<JobCommand, Failure> {
        self.check(WorkType::Job)?;
        let mut command = JobCommand::Logs(job::LogsArgs {
            job: name.to_owned(),
            task: self.member.task.map(|task| task.to_string()),
            all: self.all,
            follow: self.follow,
            lines: self.filter.lines.clone(),
            has_both_streams: true,
            ..job::LogsArgs::default()
        });
        command.split_task();
        Ok(command)
    }

    pub(super) async fn run(self, server: &Server, out: &CliOutput) -> CliResult {
        let work = self.name.name();
        let (name, kind) = (work.name, work.kind_in(ALL_WORK, server).await?);
        self.check(kind)?;
        let (follow, filter) = (self.follow, &self.filter);
        let is_one_replica = self.member.slot.is_some() || self.member.instance.is_some();
        let replicas = async |name: &str| {
            let args = workload::logs::LogsArgs::new(name, self.member, follow, filter);
            workload::logs::run(&args, server, out).await
        };
        match kind {
            WorkType::Job | WorkType::Sweep => job::run(self.for_job(name)?, server, out).await,
            WorkType::Pipeline => {
                let stage = pipeline::stage_job(name, server, out).await?;
                job::run(self.for_job(&stage)?, server, out).await
            }
            WorkType::Schedule => {
                let latest = latest_job(name, server).await?;
                job::run(self.for_job(&latest)?, server, out).await
            }
            WorkType::Workload => replicas(name).await,
            WorkType::Stack if is_one_replica => {
                replicas(&service_workload(name, server).await?).await
            }
            WorkType::Stack => stack::logs::run_for(name, follow, filter, server, out).await,
            WorkType::Build => build::logs::run(name, follow, &filter.lines, server, out).await,
            WorkType::Sandbox => {
                let args = sandbox::logs::SandboxLogsArgs::both_streams(name, follow, filter);
                args.run(server, out).await
            }
            WorkType::Agent => {
                let args = agent::logs::LogsArgs::new(name, follow, filter);
                agent::logs::run(&args, server, out).await?;
                Ok(Exit::Ok)
            }
        }
    }
}

pub(super) async fn latest_job(schedule: &str, server: &Server) -> Result<String, Failure> {
    let view = server.call(routes::ScheduleGet.at(schedule)).await?;
    let job = view.runs.iter().find_map(|run| run.job);
    job.map(|id| id.to_string()).ok_or_else(|| {
        Failure::internal(format!("schedule {} has not started a job yet", view.name))
            .with_reason(Reason::WrongState, "")
            .next(format!("prismctl schedule run {}", view.name))
    })
}
