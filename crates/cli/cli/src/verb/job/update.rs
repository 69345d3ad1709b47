//! `job update` and `sweep update`: change the limits of active work.

use prism_api::ApiRequest;
use prism_types::parse_duration;

use crate::output::CliOutput;
use crate::server::Server;

/// Change the concurrency, time limit or priority of an active job or sweep.
#[derive(clap::Args, Debug)]
#[command(group = clap::ArgGroup::new("changes").required(true).multiple(true))]
pub struct UpdateArgs {
    /// ID or name
    #[arg(value_name = "NAME")]
    pub job: String,
    /// Maximum number of concurrent tasks, or `none`; running tasks finish even if they exceed it
    #[arg(long, value_name = "N", group = "changes")]
    concurrency: Option<String>,
    /// Time limit per attempt, such as 2h, or `none`; also applies to running tasks, counted from their start
    #[arg(long, value_name = "TIME", group = "changes", value_parser = time_limit)]
    time_limit: Option<String>,
    /// Priority, from -100 to 100
    #[arg(
        long,
        value_name = "N",
        group = "changes",
        allow_negative_numbers = true
    )]
    priority: Option<i32>,
}

/// Requires a unit, because seconds that were meant as minutes would stop the running tasks.
fn time_limit(text: &str) -> Result<String, &'static str> {
    let has_unit = text.ends_with(char::is_alphabetic) && parse_duration(text).is_ok();
    match has_unit || text == "none" {
        true => Ok(text.to_owned()),
        false => Err("expected a duration with a unit, such as 90s, 30m or 2h, or `none`"),
    }
}

impl UpdateArgs {
    /// Adds the changes to a request.
    pub fn apply<R>(&self, request: ApiRequest<(), R>) -> ApiRequest<(), R> {
        request
            .maybe("concurrency", self.concurrency.as_ref())
            .maybe("timeout", self.time_limit.as_ref())
            .maybe("priority", self.priority)
    }

    /// Explains the effect on running tasks, once the server has accepted the changes.
    pub async fn note_effects(&self, server: &Server, out: &CliOutput) {
        let Ok(job) = server.call(prism_api::routes::JobGet.at(&self.job)).await else {
            return;
        };
        let limit = self
            .concurrency
            .as_ref()
            .and_then(|it| it.parse::<u64>().ok());
        if let Some(limit) = limit.filter(|limit| job.counts.running > *limit) {
            out.note(&format!(
                "{} running tasks continue; the next starts when fewer than {limit} remain",
                job.counts.running
            ));
        }
        if self.time_limit.as_ref().is_some_and(|it| it != "none") {
            out.note("the time limit also applies to running tasks, counted from their start");
            // A pool's machines may not live that long.
            if let Some(warning) = super::unschedulable_warning(&job.id.to_string(), server).await {
                out.note(&warning);
            }
        }
    }
}
