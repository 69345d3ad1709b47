//! `env`: lists and changes the variables of an app, without a build.

use clap::{Args, Subcommand};
use prism_api::{AppBody, AppView, routes};
use prism_app::SettingsPatch;
use prism_spec::AppSettings;
use prism_types::{Millis, Name, Reason, parse_duration};
use serde_json::{Value, json};

use super::args::VariableArgs;
use super::change::{AppUpdate, version_for};
use crate::exit::{CliResult, Exit, Failure};
use crate::impact::DataLossArgs;
use crate::output::{CliOutput, Column, Format, Table};
use crate::server::Server;
use crate::verb::app::settings_of;

/// The subcommands of `env`.
#[derive(Subcommand, Debug)]
pub enum EnvCommand {
    /// List an app's variables, and the secrets that set others
    Ls {
        /// Name of the app
        app: Name,
    },
    /// Set variables, and restart the app with the image that it runs
    #[command(after_help = "\
Examples:
  prismctl env set shop LOG_LEVEL=debug WORKERS=4
  prismctl env set shop --env-file prod.env

For a password, use `prismctl secret set` and `prismctl deploy --secret`.")]
    Set {
        /// The app, and how to wait.
        #[command(flatten)]
        change: EnvChangeArgs,
        /// Variables to set; NAME alone copies your value
        #[arg(value_name = "NAME[=VALUE]", required_unless_present = "env_file", value_parser = crate::verb::sandbox::variable)]
        variables: Vec<(String, String)>,
        /// Set the variables of this file, which has the format of Compose's env files; may be repeated
        #[arg(long, value_name = "FILE")]
        env_file: Vec<String>,
    },
    /// Remove variables or secrets, and restart the app with the image that it runs
    Unset {
        /// The app, and how to wait.
        #[command(flatten)]
        change: EnvChangeArgs,
        /// Variables to remove
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
}

impl EnvCommand {
    /// Whether the command changes an app.
    pub fn changes(&self) -> bool {
        !matches!(self, Self::Ls { .. })
    }
}

/// The arguments of `env set` and `env unset`.
#[derive(Args, Debug)]
pub struct EnvChangeArgs {
    /// Name of the app
    app: Name,
    /// Stop waiting after this time and exit with status 124 [default: until the rollout ends]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    time_limit: Option<Millis>,
    #[command(flatten)]
    loss: DataLossArgs,
}

/// Runs the subcommand.
///
/// # Errors
/// If there is no such app, or the change or its rollout fails.
pub async fn run(command: EnvCommand, server: &Server, out: &CliOutput) -> CliResult {
    let (args, flags) = match command {
        EnvCommand::Ls { app } => return list(&app, server, out).await,
        EnvCommand::Set {
            change,
            variables,
            env_file,
        } => (
            change,
            VariableArgs {
                env: variables,
                env_file,
                unset: Vec::new(),
            },
        ),
        EnvCommand::Unset { change, names } => (
            change,
            VariableArgs {
                unset: names,
                ..VariableArgs::default()
            },
        ),
    };
    let (settings, view) = find(&args.app, server).await?;
    let mut patch = SettingsPatch::new(&settings);
    flags.add_to(&mut patch)?;
    let mut body = AppBody {
        settings: Some(patch.finish().to_value()),
        ..AppBody::default()
    };
    body.version = version_for(&body, Some(&view));
    let (change, steps) = (
        AppUpdate {
            name: &args.app,
            time_limit: args.time_limit,
            loss: args.loss,
        },
        out.without_documents(),
    );
    let applied = change.send(&body, server, &steps).await?;
    let changed = applied.changed_settings.clone();
    if changed.is_empty() && !flags.unset.is_empty() {
        out.note(&format!(
            "app {} did not set {}",
            args.app,
            flags.unset.join(", ")
        ));
    }
    let workloads = change.wait(applied, server, &steps).await?;
    if out.format != Format::Table {
        out.doc(
            &json!({"changed_settings": changed, "workloads": workloads}),
            Table::fields,
        )?;
    }
    Ok(Exit::Ok)
}

async fn find(name: &Name, server: &Server) -> Result<(AppSettings, AppView), Failure> {
    let view = server
        .call(routes::AppGet.at(name.as_str()))
        .await
        .map_err(|e| match e.reason() {
            Some(Reason::Conflict) => {
                e.next("name an app from `prismctl app ls`, or edit `env` in the workload's file")
            }
            _ => e,
        })?;
    Ok((settings_of(&view)?, view))
}

async fn list(name: &Name, server: &Server, out: &CliOutput) -> CliResult {
    let (settings, _) = find(name, server).await?;
    let running = server
        .call(routes::WorkloadGet.at(name.as_str()))
        .await?
        .spec
        .unwrap_or_default();
    let items = variables(settings.get("env"), &running);
    out.restrict_stdout_file();
    out.doc(&Value::from(items.clone()), || {
        let mut table = Table::new([
            ("NAME", Column::Whole),
            ("VALUE", Column::Cut),
            ("NOTE", Column::Cut),
        ]);
        for item in &items {
            let note = match item["secret"].as_str() {
                Some(secret) => format!("from the secret {secret}"),
                None if item["running"] == false => "not in the running revision".to_owned(),
                None => String::new(),
            };
            let text = |field: &str| item[field].as_str().unwrap_or_default();
            table.row_wrapped([text("name"), text("value"), &note]);
        }
        table
    })?;
    Ok(Exit::Ok)
}

/// The stored variables and the running revision's secrets. After a failed deploy or a rollback, that
/// revision can have other values.
fn variables(stored: &Value, running: &Value) -> Vec<Value> {
    let plain = stored.as_object().into_iter().flatten().map(|(name, value)| {
        let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        json!({"name": name, "value": value, "secret": null, "running": running["env"][name] == value})
    });
    let secrets = prism_app::entries(&running["secrets"])
        .into_iter()
        .filter(|it| it["env"].is_string());
    let secrets = secrets
        .map(|it| json!({"name": it["env"], "value": null, "secret": it["name"], "running": true}));
    let mut all = Vec::from_iter(plain.chain(secrets));
    all.sort_by(|a, b| a["name"].as_str().cmp(&b["name"].as_str()));
    all
}
