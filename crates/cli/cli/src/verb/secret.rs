//! `secret`: manage write-only values for jobs and sandboxes.

use std::io::{self, IsTerminal};
use std::path::PathBuf;

use clap::{Args, Subcommand};
use prism_api::{SecretView, VaultSecretBody, routes};
use prism_local_runs::secrets::Secrets;
use prism_spec::{SecretUse, limits};
use prism_types::Reason;
use serde_json::json;

use crate::exit::{CliResult, Exit, Failure};
use crate::listing::{WatchArgs, print_or_watch};
use crate::output::{CliOutput, Column, Table, human};
use crate::server::Server;

/// Store passwords and keys for jobs and sandboxes.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl secret set hf-token
  printenv API_KEY | prismctl secret set api-key
  prismctl secret set deploy-key --file id_ed25519

A job or sandbox with `secrets: [hf-token]` receives it as $HF_TOKEN.")]
pub struct SecretArgs {
    #[command(subcommand)]
    command: SecretCommand,
    /// Manage the secrets of local runs, even if a server is configured
    #[arg(long, global = true)]
    pub local: bool,
    /// Manage this pool's credentials, which no work can read (admins only)
    #[arg(long, global = true, conflicts_with = "local")]
    pool: Option<String>,
}

#[derive(Subcommand, Debug)]
enum SecretCommand {
    /// Set a secret from standard input; typing is hidden on a terminal
    Set {
        /// Secret name
        name: String,
        /// Accepted only so that the error can explain where a value goes
        #[arg(hide = true)]
        value: Vec<String>,
        /// Read the value from this file
        #[arg(long, visible_alias = "from-file")]
        file: Option<PathBuf>,
        /// Have the server read the value from Vault's KV store, and refresh it every minute (admins only)
        #[arg(long, value_name = "MOUNT/PATH#FIELD", conflicts_with = "file")]
        vault: Option<String>,
    },
    /// List secrets without their values
    Ls(WatchArgs),
    /// Remove a secret; running work keeps the value
    Rm {
        /// Secret name
        name: String,
    },
}

fn prompt_hidden() -> io::Result<Vec<u8>> {
    use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
    let (original, mut line) = (tcgetattr(io::stdin())?, String::new());
    let mut no_echo = original.clone();
    no_echo.local_modes.remove(LocalModes::ECHO);
    tcsetattr(io::stdin(), OptionalActions::Now, &no_echo)?;
    crate::project::note("type the secret's value and press Enter:");
    let read = io::stdin().read_line(&mut line);
    tcsetattr(io::stdin(), OptionalActions::Flush, &original)?;
    read.map(|_| line.trim_end_matches('\n').into())
}

pub(super) fn value(file: Option<PathBuf>) -> io::Result<Vec<u8>> {
    let max_bytes = limits::SECRET_MAX as u64;
    let value = match file {
        Some(file) => crate::spec_file::read_limited(std::fs::File::open(file)?, max_bytes),
        None if io::stdin().is_terminal() => prompt_hidden(),
        None => crate::spec_file::read_limited(crate::stdio::stdin(), max_bytes),
    }?;
    match value.trim_ascii() {
        [] => Err(io::Error::other("its value is empty")),
        _ => Ok(value),
    }
}

/// Runs a `secret` subcommand on the server, or on the local secret store if `server` is `None`.
pub async fn run(args: SecretArgs, server: Option<&Server>, out: &CliOutput) -> CliResult {
    let pool = args.pool.as_deref();
    if pool.is_some() && server.is_none() {
        return Err(Failure::usage("--pool needs a server"));
    }
    let (name, file) = match args.command {
        SecretCommand::Set { name, value, .. } if name.contains('=') || !value.is_empty() => {
            return Err(value_as_argument(&name));
        }
        SecretCommand::Set {
            name,
            vault: Some(vault),
            ..
        } => return link(&name, vault, pool, server, out).await,
        SecretCommand::Set { name, file, .. } => (name, Some(file)),
        SecretCommand::Rm { name } => (name, None),
        SecretCommand::Ls(watch) => {
            let render = async || {
                let list = match server {
                    Some(server) => {
                        let request = routes::SecretList.untyped().maybe("pool", pool);
                        crate::listing::fetch_json(server, &request, u32::MAX).await?
                    }
                    None => {
                        json!({"items": Secrets::for_current_user().map(|all| all.list()).unwrap_or_default(), "next": null})
                    }
                };
                crate::listing::rendered(out, &list, table)
            };
            return print_or_watch(out, watch, render).await.map(|()| Exit::Ok);
        }
    };
    SecretUse::check_name(&name).map_err(Failure::usage)?;
    let failed = |e: io::Error| Failure::file(format!("secret {name}: {e}"));
    let value = file.map(value).transpose().map_err(failed)?;
    let action = if value.is_some() { "set" } else { "removed" };
    match (server, value) {
        (Some(server), Some(value)) => {
            let request = routes::SecretSet.at(&name).maybe("pool", pool);
            server.request(request.bytes(value)).await?;
            note_missing_pool(server, pool, out).await;
        }
        (Some(server), None) => {
            let request = routes::SecretRemove.at(&name).maybe("pool", pool);
            server.request(request).await?;
        }
        (None, Some(value)) => Secrets::for_current_user()
            .and_then(|all| all.set(&name, &value))
            .map_err(failed)?,
        (None, None) => Secrets::for_current_user()
            .and_then(|all| all.remove(&name))
            .map_err(failed)?,
    }
    out.note(&match pool {
        Some(pool) => format!("secret {name} of pool {pool} is {action}"),
        None => format!("secret {name} is {action}; this applies to work that starts from now on"),
    });
    Ok(Exit::Ok)
}

fn value_as_argument(argument: &str) -> Failure {
    let name = argument.split('=').next();
    let name = name.filter(|it| SecretUse::check_name(it).is_ok());
    Failure::usage("a secret's value cannot be an argument, because process lists and your shell's history show those; nothing was changed")
        .next(format!("type or pipe the value into: prismctl secret set {}", name.unwrap_or("NAME")))
}

/// A pool's secrets are set before it is applied, so a missing pool is not an error.
async fn note_missing_pool(server: &Server, pool: Option<&str>, out: &CliOutput) {
    if let Some(pool) = pool
        && let Err(error) = server.request(routes::PoolGet.at(pool)).await
        && error.reason() == Some(Reason::NotFound)
    {
        out.note(&format!(
            "there is no pool {pool} yet; check the name, or create it with `prismctl pool apply`"
        ));
    }
}

async fn link(
    name: &str,
    vault: String,
    pool: Option<&str>,
    server: Option<&Server>,
    out: &CliOutput,
) -> CliResult {
    SecretUse::check_name(name).map_err(Failure::usage)?;
    let server = server.ok_or_else(|| {
        Failure::usage("--vault needs a server; local runs cannot read from Vault")
    })?;
    let body = VaultSecretBody { vault };
    let request = routes::SecretLink.at(name).maybe("pool", pool).json(&body);
    server
        .request(request.extra_timeout(std::time::Duration::from_secs(30)))
        .await?;
    note_missing_pool(server, pool, out).await;
    out.note(&format!(
        "secret {name} is set from {} and is refreshed every minute",
        body.vault
    ));
    Ok(Exit::Ok)
}

fn table(secrets: Vec<SecretView>) -> Table {
    let mut columns = vec![
        ("name", Column::Whole),
        ("namespace", Column::Cut),
        ("set", Column::Whole),
    ];
    if secrets.iter().any(|secret| secret.vault.is_some()) {
        columns.extend([("vault", Column::Cut), ("error", Column::Cut)]);
    }
    let width = columns.len();
    let mut table = Table::with_columns(
        columns
            .into_iter()
            .map(|(name, column)| (name.to_owned(), column)),
    );
    for secret in secrets {
        let has_error = secret.error.is_some();
        let cells = [
            secret.name,
            secret.namespace,
            human::timestamp(secret.updated),
            secret.vault.unwrap_or_default(),
            secret.error.unwrap_or_default(),
        ];
        match has_error {
            true => table.row_uncut(&cells),
            false => table.row(&cells[..width]),
        }
    }
    table
}
