//! `job rm` and `sweep rm`.

use clap::Args;
use prism_api::{JobView, Op};
use prism_client::RawRequest;

use crate::bulk;
use crate::exit::{CliResult, Exit, Failure};
use crate::impact::ImpactReport;
use crate::output::{CliOutput, Format, Table};
use crate::server::{Server, typed};
use crate::verb::run;

const WORDS: (&str, &str) = ("removed", "prismctl job ls");

/// The jobs or sweeps to remove.
#[derive(Args, Debug)]
pub struct RemoveArgs {
    /// IDs or names; a name selects the newest match
    #[arg(required = true, value_name = "NAME")]
    pub names: Vec<String>,
}

impl RemoveArgs {
    /// The second time, a name would mean the job before.
    fn each_once(&self) -> Vec<String> {
        let mut seen = std::collections::BTreeSet::new();
        self.names
            .iter()
            .filter(|name| seen.insert(*name))
            .cloned()
            .collect()
    }
}

/// Removes them from a server, by the route `op`.
///
/// # Errors
/// What the server says, or when the output cannot be written.
pub async fn remove(
    args: &RemoveArgs,
    op: Op,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let one = async |name: &str| {
        let impact = ImpactReport::of(op, name, server).await?;
        let answer = server.ask(RawRequest::new(op).at(name)).await?;
        impact.without("results").print(out);
        let job: JobView = typed(&answer)?;
        if out.format != Format::Table {
            out.doc(&answer, Table::fields)?;
        }
        out.note(&format!(
            "removed {} ({}), with its results and output",
            job.name, job.id
        ));
        Ok(())
    };
    bulk::each(&args.each_once(), WORDS, out, one).await
}

/// Removes runs that were made here without a server.
///
/// # Errors
/// When there is no such run, or it goes on.
pub async fn remove_here(args: &RemoveArgs, out: &CliOutput) -> CliResult {
    let one = async |name: &str| {
        let job = super::local_runs::job(name)?;
        let id = job.id.to_string();
        if run::shares_directory(&id) {
            let alone = async |server: &Server| {
                server.ask(RawRequest::new(Op::JobRemove).at(&id)).await?;
                run::forget(&id)?;
                CliResult::Ok(Exit::Ok)
            };
            super::local_runs::visit(&id, run::RunAccess::Peek, out, alone).await?;
        } else {
            run::remove(&id)?;
        }
        out.note(&format!(
            "removed {} ({}), with its results and output",
            job.name, job.id
        ));
        Ok(())
    };
    bulk::each(&args.each_once(), WORDS, out, one).await?;
    Ok(Exit::Ok)
}
