//! `workload apply`: create or update a workload from a file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use prism_api::{Op, WorkloadApplied};
use prism_client::RawRequest;
use prism_spec::{WorkloadSpec, parse_workload_file};
use prism_types::FailureCause;
use serde_json::json;

use super::rollout;
use super::wait::WaitArgs;
use crate::exit::Failure;
use crate::output::{CliOutput, Format, Table};
use crate::server::{Server, typed};
use crate::settings::Target;
use crate::{spec_file, volumes};

/// Create or update a workload and wait until it is ready.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl workload apply web.yaml
  prismctl workload apply web.yaml --time-limit 30s
  echo '{workload: nap, command: sleep 600}' | prismctl workload apply -

Waits until every instance has been ready for one second. If an instance fails,
prints its last output and exits with status 1. The change stays applied after
a failure, a timeout or Ctrl-C.")]
pub struct ApplyArgs {
    /// Workload file in YAML, JSON or TOML, or - for standard input
    file: PathBuf,
    /// Wait for a suitable node instead of failing if no current node can run the workload
    #[arg(long)]
    queue: bool,
    #[command(flatten)]
    pub(super) wait: WaitArgs,
}

pub(super) async fn run(args: &ApplyArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let spec = read(&args.file, server.target())?;
    let server = &server.in_namespace(&spec.instance.namespace);
    let name = spec.name.as_str();
    let ask = RawRequest::new(Op::WorkloadApply)
        .at(name)
        .query("fit", !args.queue)
        .json(&spec.to_request());
    let mut answer = server.ask(ask).await.map_err(with_advice)?;
    let applied: WorkloadApplied = typed(&answer)?;
    let is_table = out.format == Format::Table;
    if is_table {
        let change = match (applied.created, applied.changed) {
            (true, _) => "created",
            (false, true) => "updated",
            (false, false) => "unchanged",
        };
        out.print(&format!(
            "workload {name} {change} (revision {})\n",
            applied.revision
        ))?;
    }
    let mut view = applied.workload;
    let mut result = Ok(());
    if !args.wait.detach {
        let ready = rollout::wait(&mut view, applied.revision, server, out);
        result = args
            .wait
            .within_limit(name, "is not ready; the rollout continues", ready)
            .await;
        answer["workload"] = json!(view);
    }
    if !is_table {
        out.doc(&answer, Table::fields)?;
    } else if result.is_ok() && !args.wait.detach {
        out.print(&format!(
            "workload {name} is {}: {}/{} ready\n",
            view.status, view.ready, view.replicas
        ))?;
    }
    result
}

/// Parses the file, makes its volume paths absolute and selects its namespace.
fn read(path: &Path, target: &Target) -> Result<WorkloadSpec, Failure> {
    let (mut spec, directory) =
        spec_file::read_with(path, |name, bytes| Ok(parse_workload_file(name, bytes)?))?;
    let instance = Arc::make_mut(&mut spec.instance);
    for volume in &mut instance.attached.paths {
        volume.path = volumes::find(volume, &directory)
            .map_err(|why| Failure::file(format!("volumes: {}: {why}", volume.path)))?;
    }
    // `--namespace` overrides the file, which overrides the context.
    if let Some(namespace) = &target.namespace
        && (target.namespace_is_named || instance.namespace.as_str() == "default")
    {
        instance.namespace = namespace.clone();
    }
    Ok(spec)
}

fn with_advice(failure: Failure) -> Failure {
    if failure.has_cause(FailureCause::NodeTooSmall) {
        failure.next("request less in `resources`, or use --queue to wait for a larger node")
    } else if failure.has_cause(FailureCause::NoSuitableNode) {
        failure.next("use --queue to wait for a suitable node")
    } else {
        failure
    }
}
