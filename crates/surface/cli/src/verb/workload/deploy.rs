//! Applies a workload for `prismctl deploy`.

use std::path::Path;

use prism_api::{WorkloadView, routes};
use prism_spec::WorkloadSpec;
use prism_types::{Millis, Name};

use super::apply::{self, ApplyArgs};
use super::change::ChangeArgs;
use super::file::{FileArgs, SpecSource, WorkloadFile};
use crate::exit::Failure;
use crate::impact::DataLossArgs;
use crate::output::CliOutput;
use crate::server::Server;

/// Applies a workload file. `name` must match the file's, because a second workload would share its volumes.
pub(crate) async fn file(
    path: &Path,
    name: Option<&Name>,
    time_limit: Option<Millis>,
    loss: DataLossArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<WorkloadView, Failure> {
    if let Some(name) = name {
        let (source, ..) = SpecSource::read(path, "workload.yaml")?;
        let written = source.parse(prism_spec::parse_workload_file)?.name;
        if written != *name {
            return Err(Failure::usage(format!(
                "{} names the workload {written}, not {name}",
                path.display()
            ))
            .next("edit the file, or omit --name"));
        }
    }
    let (file, server) = FileArgs::at(path).load(server).await?;
    roll_out(&file, time_limit, loss, &server, out).await
}

/// Fails if the caller lacks a right that `spec` needs. Its image need not exist.
pub(crate) async fn check_rights(spec: WorkloadSpec, server: &Server) -> Result<(), Failure> {
    let source = SpecSource::inline(&spec.to_request());
    WorkloadFile { spec, source }.check_rights(server).await
}

/// Applies a spec that has no file.
pub(crate) async fn generated(
    spec: WorkloadSpec,
    time_limit: Option<Millis>,
    loss: DataLossArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<WorkloadView, Failure> {
    let source = SpecSource::inline(&spec.to_request());
    roll_out(
        &WorkloadFile { spec, source },
        time_limit,
        loss,
        server,
        out,
    )
    .await
}

async fn roll_out(
    file: &WorkloadFile,
    time_limit: Option<Millis>,
    loss: DataLossArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<WorkloadView, Failure> {
    let change = ChangeArgs {
        if_match: None,
        detach: false,
        time_limit,
    };
    let args = ApplyArgs {
        file: FileArgs::default(),
        change,
        loss,
    };
    Box::pin(apply::send(&args, file, server, out)).await?;
    server
        .call(routes::WorkloadGet.at(file.spec.name.as_str()))
        .await
        .map_err(Failure::after_change)
}
