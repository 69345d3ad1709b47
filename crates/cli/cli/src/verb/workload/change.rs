//! `workload scale`, `stop`, `start`, `restart` and `rollback`, and the flags of every change.

use clap::Args;
use prism_api::{
    ApiRequest, RollbackBody, ScaleBody, WorkloadApplied, WorkloadTag, WorkloadView, routes,
};
use prism_types::{Millis, parse_duration};
use serde_json::json;

use super::rollout;
use super::verdict::WaitGoal;
use super::wait::TimeLimit;
use crate::bulk;
use crate::exit::{Exit, Failure};
use crate::impact::DataLossArgs;
use crate::output::{CliOutput, Format, Table};
use crate::server::Server;

/// The precondition of a change, and how long to wait for its effect.
#[derive(Args, Clone, Copy, Debug)]
pub struct ChangeArgs {
    /// Fail unless the workload is at this revision (3), or at this ETag from `get` or `plan` (3.7)
    #[arg(long, value_name = "REVISION")]
    pub(crate) if_match: Option<WorkloadTag>,
    /// Return as soon as the server has accepted the change
    #[arg(short, long, conflicts_with = "time_limit")]
    pub(crate) detach: bool,
    /// Stop waiting after this time and exit with status 124 [default: until a rollout ends; otherwise 5m without progress]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) time_limit: Option<Millis>,
}

impl ChangeArgs {
    /// Makes a request conditional on `--if-match`.
    pub(super) fn guard<B, R>(&self, request: ApiRequest<B, R>) -> ApiRequest<B, R> {
        match self.if_match {
            Some(tag) => request.header("if-match", tag.to_string()),
            None => request,
        }
    }

    /// Reports an accepted change, waits for `goal` and prints the result.
    pub(super) async fn finish(
        self,
        mut applied: WorkloadApplied,
        verb: &str,
        goal: WaitGoal,
        limit: TimeLimit,
        server: &Server,
        out: &CliOutput,
    ) -> Result<(), Failure> {
        let is_table = out.format == Format::Table;
        let (name, revision) = (applied.workload.name.clone(), applied.revision);
        let mut printed = Ok(());
        if is_table {
            let verb = if applied.changed { verb } else { "unchanged" };
            printed = out.print(&format!("workload {name} {verb} (revision {revision})\n"));
        }
        for warning in &applied.warnings {
            out.note(&format!("warning: {warning}"));
        }
        let view = &mut applied.workload;
        if view.stopped && !goal.expects_stopped {
            out.note(&format!(
                "the workload is stopped; start it with: {}",
                start_hint(view)
            ));
        }
        let result = rollout::wait(view, goal, self.detach, limit, server, out).await;
        if !is_table {
            printed = out.doc(&json!(applied), Table::fields);
        } else if result.is_ok() && printed.is_ok() && !self.detach {
            printed = out.print(&format!(
                "workload {name} is {}: {}/{} ready\n",
                view.status, view.ready, view.replicas
            ));
        }
        outcome(result, printed).map_err(Failure::after_change)
    }
}

/// Ignores a closed pipe, whose exit status 0 would hide a failed rollout or skip other workloads.
pub(crate) fn outcome(
    waited: Result<(), Failure>,
    printed: Result<(), Failure>,
) -> Result<(), Failure> {
    match printed {
        Err(error) if error.exit() == Exit::Ok => waited,
        _ => waited.and(printed),
    }
}

/// A change to several workloads, one after another.
#[derive(Args, Debug)]
pub struct BulkArgs {
    /// Workload names or full IDs
    #[arg(required = true, value_parser = super::select::workload_name)]
    pub(super) workloads: Vec<String>,
    #[command(flatten)]
    pub(super) change: ChangeArgs,
}

impl BulkArgs {
    pub(super) async fn each(
        &self,
        verb: &str,
        out: &CliOutput,
        one: impl AsyncFn(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        if self.change.if_match.is_some() && self.workloads.len() > 1 {
            return Err(Failure::usage("--if-match needs exactly one workload"));
        }
        bulk::for_each_name(&self.workloads, (verb, "prismctl workload ls"), out, one).await
    }

    pub(super) async fn run(
        &self,
        action: WorkloadAction,
        server: &Server,
        out: &CliOutput,
    ) -> Result<(), Failure> {
        let one = async |name: &str| action.run(name, self.change, server, out).await;
        self.each(action.verb(), out, one).await
    }
}

/// A change that needs no workload file.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WorkloadAction {
    Scale(u32, DataLossArgs),
    Stop,
    Start,
    Restart(DataLossArgs),
    Rollback(Option<u64>, DataLossArgs),
}

impl WorkloadAction {
    fn verb(self) -> &'static str {
        match self {
            Self::Scale(..) => "scaled",
            Self::Stop => "stopped",
            Self::Start => "started",
            Self::Restart(_) => "restarted",
            Self::Rollback(..) => "rolled back",
        }
    }

    pub(crate) async fn run(
        self,
        name: &str,
        args: ChangeArgs,
        server: &Server,
        out: &CliOutput,
    ) -> Result<(), Failure> {
        let limit = TimeLimit::start(args.time_limit);
        let mut request = match self {
            Self::Scale(replicas, _) => routes::WorkloadScale
                .json(&ScaleBody { replicas })
                .untyped(),
            Self::Stop => routes::WorkloadStop.untyped(),
            Self::Start => routes::WorkloadStart.untyped(),
            Self::Restart(_) => routes::WorkloadRestart.untyped(),
            Self::Rollback(revision, _) => routes::WorkloadRollback
                .exact_json(&RollbackBody { revision })
                .untyped(),
        };
        if let Self::Scale(_, loss) | Self::Restart(loss) | Self::Rollback(_, loss) = self {
            request = loss.add_to(request, server).await;
        }
        let request = args.guard(request.at(name)).returning::<WorkloadApplied>();
        let applied = server.client().call(request).await?;
        if matches!(self, Self::Restart(_)) && applied.workload.stack.is_some() {
            out.note("to keep all files as `docker compose restart` does, use `workload stop` and `start`");
        }
        let mut goal = WaitGoal::of(&applied);
        goal.expects_stopped = matches!(self, Self::Stop | Self::Scale(0, _));
        goal.keeps_revision = matches!(self, Self::Scale(..) | Self::Stop | Self::Start);
        args.finish(applied, self.verb(), goal, limit, server, out)
            .await
    }
}

/// The command that starts a stopped workload. Only its own cluster can start a sent one.
pub(crate) fn start_hint(view: &WorkloadView) -> String {
    let command = format!("prismctl workload start {}", view.name);
    match &view.cluster {
        Some(cluster) => format!("{command} (run it on cluster {cluster})"),
        None => command,
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Error, ErrorKind};

    use super::*;

    #[test]
    fn a_closed_pipe_does_not_change_the_outcome() {
        for waited in [Ok(()), Err(Failure::internal("revision 2 failed"))] {
            let closed = Failure::from(Error::from(ErrorKind::BrokenPipe));
            assert_eq!(outcome(waited.clone(), Err(closed)), waited);
        }
    }
}
