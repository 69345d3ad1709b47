//! Implements `job rm` and `sweep rm`, which delete jobs with their results and output.

use clap::Args;
use prism_api::{ApiRequest, JobView, routes};

use crate::bulk;
use crate::exit::{CliResult, Exit, Failure};
use crate::impact::ImpactReport;
use crate::output::{CliOutput, Format, Table};
use crate::server::Server;
use crate::verb::run;

const BULK_WORDING: (&str, &str) = ("removed", "prismctl job ls");

/// The jobs, sweeps or runs to remove.
#[derive(Args, Debug)]
pub struct RemoveArgs {
    /// IDs or names; a name selects the newest match
    #[arg(required = true, value_name = "NAME")]
    pub names: Vec<String>,
}

impl RemoveArgs {
    /// The names without duplicates. A repeated name would remove the next older job too.
    pub(crate) fn unique_names(&self) -> Vec<String> {
        let mut seen = std::collections::BTreeSet::new();
        self.names
            .iter()
            .filter(|name| seen.insert(*name))
            .cloned()
            .collect()
    }
}

/// Removes jobs or sweeps from a server through `route`.
pub async fn remove(
    args: &RemoveArgs,
    route: ApiRequest<(), JobView>,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let remove_one = async |name: &str| {
        let impact = ImpactReport::of(route.op, name, server).await?;
        let (job, response) = server.fetch(route.clone().at(name)).await?;
        impact.without("results").print(out);
        if out.format != Format::Table {
            out.doc(&response, Table::fields)?;
        }
        out.note(&format!(
            "removed {} ({}), with its results and output",
            job.name, job.id
        ));
        Ok(())
    };
    bulk::for_each_name(&args.unique_names(), BULK_WORDING, out, remove_one).await
}

/// Removes local runs.
///
/// # Errors
/// Fails if a run does not exist or is still active.
pub async fn remove_local(args: &RemoveArgs, out: &CliOutput) -> CliResult {
    let remove_one = async |name: &str| {
        let job = super::local_runs::job(name)?;
        let id = job.id.to_string();
        if run::shares_directory(&id) {
            let remove_job_only = async |server: &Server| {
                server.request(routes::JobRemove.at(&id)).await?;
                run::forget(&id)?;
                CliResult::Ok(Exit::Ok)
            };
            super::local_runs::access(&id, run::RunAccess::Peek, out, remove_job_only).await?;
        } else {
            run::remove(&id)?;
        }
        out.note(&format!(
            "removed {} ({}), with its results and output",
            job.name, job.id
        ));
        Ok(())
    };
    bulk::for_each_name(&args.unique_names(), BULK_WORDING, out, remove_one).await?;
    Ok(Exit::Ok)
}
