//! `deploy`: from a directory to a URL.

mod args;
mod settings;
mod source;
mod url;

use std::path::Path;

use prism_api::WorkloadView;
use serde_json::json;

use crate::exit::{CliResult, Exit, Failure};
use crate::output::{CliOutput, Format, Table};
use crate::server::Server;
use crate::verb::{stack, workload};
pub use args::DeployArgs;
use args::{DeployBuildArgs, SettingArgs};
pub use source::print_dockerfile;

/// `prism.toml` is absent, because it configures `prismd`.
const WORKLOAD_FILES: [&str; 6] = [
    "workload.yaml",
    "workload.yml",
    "workload.json",
    "workload.toml",
    "prism.yaml",
    "prism.yml",
];

/// Deploys the directory and prints its URL.
///
/// # Errors
/// If the directory is not recognised, the build or rollout fails, or the URL does not answer.
pub async fn run(args: &DeployArgs, server: &Server, out: &CliOutput) -> CliResult {
    let steps = out.without_documents();
    let mut files = WORKLOAD_FILES
        .into_iter()
        .chain(prism_compose::DEFAULT_FILES);
    let file = files.find(|file| args.dir.join(file).is_file());
    let file = match file {
        Some(_) if source::has_chosen_builder(args, server).await? => None,
        file => file,
    };
    let workloads = match file {
        Some(file) => apply_file(file, args, server, &steps).await?,
        None => vec![source::deploy(args, server, &steps).await?],
    };
    let url = url::wait(&workloads, args.time_limit, server, out)
        .await
        .map_err(Failure::after_change)?;
    match (out.format, url) {
        (Format::Table, Some(url)) => out.print(&format!("{url}\n"))?,
        (Format::Table, None) => {}
        (_, url) => out.doc(&json!({"url": url, "workloads": workloads}), Table::fields)?,
    }
    Ok(Exit::Ok)
}

async fn apply_file(
    file: &str,
    args: &DeployArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<Vec<WorkloadView>, Failure> {
    let unset = SettingArgs {
        builder: args.settings.builder.clone(),
        ..SettingArgs::default()
    };
    if args.settings != unset || args.build != DeployBuildArgs::default() {
        return Err(Failure::usage(format!(
            "{file} defines the settings and build options, so flags cannot set them"
        ))
        .next("edit the file, or ignore it with --builder"));
    }
    out.note(&format!("using {file}"));
    let name = args.name.as_ref();
    if WORKLOAD_FILES.contains(&file) {
        let path = args.dir.join(file);
        let view =
            workload::deploy::file(&path, name, args.time_limit, args.loss, server, out).await?;
        return Ok(vec![view]);
    }
    // Compose finds override files and .env in the working directory.
    std::env::set_current_dir(&args.dir).map_err(|e| unusable_directory(&args.dir, &e))?;
    stack::deploy::up(name, args.time_limit, args.loss, server, out).await
}

fn unusable_directory(path: &Path, error: &std::io::Error) -> Failure {
    Failure::file(format!(
        "cannot open the directory {}: {error}",
        path.display()
    ))
}
