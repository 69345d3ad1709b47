//! `app`: shows the apps that `deploy` has created.

use clap::Subcommand;
use prism_api::{AppView, routes};
use prism_spec::AppSettings;
use prism_types::Fault;
use serde_json::{Map, Value};

use crate::exit::{CliResult, Exit, Failure};
use crate::listing::{self, WatchArgs};
use crate::output::{CliOutput, Column, Format, Table, doc, human};
use crate::server::{Server, now};
use crate::verb::stack::show::print_webhook;

/// The subcommands of `app`.
#[derive(Subcommand, Debug)]
pub enum AppCommand {
    /// List apps
    Ls {
        /// Maximum number of items to show
        #[arg(long, default_value_t = 100, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
        limit: u32,
        /// Whether to keep the list current.
        #[command(flatten)]
        watch: WatchArgs,
    },
    /// Show an app's source, workloads and settings
    #[command(after_help = "\
Examples:
  prismctl app get shop
  prismctl app get shop --settings > prism.yaml

`prismctl workload history NAME` lists the app's revisions.")]
    Get {
        /// Name of the app
        name: String,
        /// Print only the settings, as a prism.yaml
        #[arg(long, conflicts_with = "webhook")]
        settings: bool,
        /// Print the URL and secret of the push webhook
        #[arg(long)]
        webhook: bool,
    },
}

/// Runs the subcommand.
///
/// # Errors
/// If a request fails.
pub async fn run(command: AppCommand, server: &Server, out: &CliOutput) -> CliResult {
    match command {
        AppCommand::Ls { limit, watch } => {
            listing::show(server, out, routes::AppList, limit, watch, table).await?;
        }
        AppCommand::Get {
            name,
            webhook: true,
            ..
        } => {
            print_webhook(
                &server.call(routes::AppWebhookGet.at(name)).await?,
                server,
                out,
            )?;
        }
        AppCommand::Get { name, settings, .. } => {
            let (app, response) = server.fetch(routes::AppGet.at(name)).await?;
            match settings {
                true => print_file(&app, out)?,
                false => out.doc(&response, || details(&app))?,
            }
        }
    }
    Ok(Exit::Ok)
}

/// The app's settings. The server hides them from viewers.
pub(crate) fn settings_of(app: &AppView) -> Result<AppSettings, Failure> {
    app.settings.clone().map(AppSettings::of).ok_or_else(|| {
        let message = format!("app {} has settings that you may not read", app.name);
        Failure::failed(Fault::Usage, message).next("prismctl whoami")
    })
}

fn print_file(app: &AppView, out: &CliOutput) -> Result<(), Failure> {
    let AppSettings(settings) = settings_of(app)?;
    out.restrict_stdout_file();
    let name = ("app".to_owned(), Value::from(app.name.as_str()));
    let file = Value::Object(Map::from_iter([name].into_iter().chain(settings)));
    match out.format {
        Format::Table => out.print_remote(doc::yaml(&file).as_bytes()),
        _ => out.doc(&file, Table::fields),
    }
}

/// Shortens a commit's ID, and keeps the mark of uncommitted changes.
pub(crate) fn short_commit(commit: &str) -> String {
    let id = commit.trim_end_matches("-dirty");
    format!("{id:.10}{}", &commit[id.len()..])
}

fn table(apps: Vec<AppView>) -> Table {
    let mut table = Table::new([
        ("NAME", Column::Whole),
        ("STATUS", Column::Whole),
        ("WORKLOADS", Column::Right),
        ("COMMIT", Column::Whole),
        ("UPDATED", Column::Right),
        ("NAMESPACE", Column::Extra),
    ]);
    for app in apps {
        // The first workload that is not running tells the most.
        let statuses = app.workloads.iter().map(|it| it.status);
        let status = statuses.min_by_key(|it| *it == prism_api::WorkloadState::Running);
        table.row([
            app.name,
            status.map(|it| it.to_string()).unwrap_or_default(),
            app.workloads.len().to_string(),
            app.commit.as_deref().map(short_commit).unwrap_or_default(),
            human::age(app.updated, now()),
            app.namespace,
        ]);
    }
    table
}

fn details(app: &AppView) -> Table {
    let mut table = Table::fields();
    let git = app.git.as_ref().map(|git| match &git.reference {
        Some(reference) => format!("{}#{reference}", git.url),
        None => git.url.clone(),
    });
    let facts = [
        ("name", Some(app.name.clone())),
        ("namespace", Some(app.namespace.clone())),
        ("git", git),
        ("commit", app.commit.clone()),
        ("image", app.image.clone()),
        ("updated", Some(human::timestamp(app.updated))),
        ("push", app.deploying.then(|| "being deployed".to_owned())),
        ("last error", app.last_error.clone()),
    ];
    for (label, value) in facts {
        if let Some(value) = value {
            table.row_uncut([label, &value]);
        }
    }
    for it in &app.workloads {
        table.row([
            "workload",
            &format!(
                "{}: {}, {}/{} ready",
                it.name, it.status, it.ready, it.replicas
            ),
        ]);
    }
    let settings = AppSettings::of(app.settings.clone().unwrap_or_default());
    for (path, value) in settings.leaves() {
        table.row_wrapped([
            path,
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned),
        ]);
    }
    table
}
