//! `wait`: waits for work that has an outcome.

use clap::Args;
use prism_api::{WorkType, routes};
use prism_types::{Millis, parse_duration};

use super::NameArgs;
use super::find::SearchScope;
use crate::exit::{CliResult, Exit};
use crate::output::CliOutput;
use crate::server::Server;
use crate::verb::job::{self, JobCommand};
use crate::verb::workload::wait::{LONG_POLL, TimeLimit};
use crate::verb::{agent, build};

const FINISHING: SearchScope = SearchScope {
    kinds: &[
        WorkType::Job,
        WorkType::Sweep,
        WorkType::Agent,
        WorkType::Build,
    ],
    prefers_active: false,
};

/// Wait for a job, sweep, agent or build to finish.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl wait train
  prismctl wait agent/research --time-limit 2h

Prints the result, and the exit code reports the outcome. An agent that is
paused or parked counts as failed. Ctrl-C leaves the work running.")]
pub struct WorkWaitArgs {
    #[command(flatten)]
    pub(super) name: NameArgs,
    /// Stop waiting after this time, such as 10m, and exit with status 124
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(super) time_limit: Option<Millis>,
}

impl WorkWaitArgs {
    pub(super) fn for_job(&self, name: &str) -> JobCommand {
        JobCommand::Wait(job::WaitArgs {
            jobs: vec![name.to_owned()],
            group: None,
            time_limit: self.time_limit,
        })
    }

    pub(super) async fn run(self, server: &Server, out: &CliOutput) -> CliResult {
        server.client().enable_outage_wait();
        let (work, limit) = (self.name.name(), TimeLimit::start(self.time_limit));
        let kind = limit.run(
            Millis(u64::MAX),
            "the server did not answer",
            work.kind_in(FINISHING, server),
        );
        match kind.await?? {
            WorkType::Agent => agent::wait(work.name, limit, server, out).await,
            WorkType::Build => {
                let finished = async {
                    let mut view = server.call(routes::BuildGet.at(work.name)).await?;
                    while !view.status.is_final() {
                        let next = routes::BuildGet.at(view.id.to_string());
                        view = server.call(next.waiting(LONG_POLL)).await?;
                    }
                    crate::image_build::outcome(view)
                };
                let view = limit.run(Millis(u64::MAX), "the build continues", finished);
                build::print_image(&view.await??, out)?;
                Ok(Exit::Ok)
            }
            _ => job::run(self.for_job(work.name), server, out).await,
        }
    }
}
