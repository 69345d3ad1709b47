//! `context`: manage saved cluster connections. Needs no server.

use std::io::{IsTerminal, Read};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use prism_client::{Client, TlsOptions};
use prism_types::{Name, nearest};
use serde_json::{Value, json};

use crate::context::{self, Context, ContextError, Contexts};
use crate::exit::{CliResult, Exit, Failure};
use crate::known_servers;
use crate::listing::{WatchArgs, print_or_watch};
use crate::output::{CliOutput, Column, Table};
use crate::settings::Globals;

/// Manage saved cluster connections and select the current one.
#[derive(Subcommand, Debug)]
#[command(after_help = "\
Examples:
  prismctl context ls
  prismctl context add lab --api https://10.0.0.1:8008 --pin PIN < token-file
  prismctl context add lab --api https://lab:8008 --pin PIN \\
      --cert ada.pem --key ada.key
  prismctl context use lab

`prismd dev` creates the context `dev` automatically.")]
pub enum ContextCommand {
    /// List contexts and mark the current one
    Ls(WatchArgs),
    /// Switch to a context
    Use {
        /// Context name
        name: Name,
    },
    /// Remove a context; its token stays valid
    Rm {
        /// Context name
        name: Name,
    },
    /// Add or replace a context, using the URL in --api and a token from PRISM_TOKEN or standard input
    Add {
        /// Context name
        name: Name,
        /// Server verification and client credentials
        #[command(flatten)]
        shown: CredentialArgs,
        /// Do not switch to the new context
        #[arg(long)]
        keep_current: bool,
    },
}

/// Server verification and client credentials for HTTPS.
#[derive(Args, Debug, Default)]
pub struct CredentialArgs {
    /// SHA-256 pin of the server's key or root key, as shown by `prismctl ca status`
    #[arg(long, value_name = "SHA256", value_parser = pin, conflicts_with = "ca")]
    pin: Option<String>,
    /// Verify the server with these CA certificates (PEM) instead of a pin
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Read the token from this file
    #[arg(long, value_name = "FILE", conflicts_with = "cert")]
    token_file: Option<PathBuf>,
    /// Client certificate (PEM) from `prismctl ca issue`, used instead of a token
    #[arg(long, value_name = "FILE", requires = "key")]
    cert: Option<PathBuf>,
    /// Private key of the client certificate (PEM)
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
}

/// Validates a pin and returns it as entered.
pub(super) fn pin(text: &str) -> Result<String, String> {
    prism_client::pin(text).map(|_| text.trim().to_owned())
}

/// Runs a `context` subcommand.
///
/// # Errors
/// Fails, changing nothing, if the contexts file is unreadable or the name or address is invalid.
pub fn run(command: ContextCommand, globals: &Globals, out: &CliOutput) -> CliResult {
    match command {
        ContextCommand::Ls(watch) if watch.watch => {
            let render = async || {
                let all = context::load(&context::path().map_err(usage)?).map_err(usage)?;
                Ok(out.format_doc(&document(&all), || listing(&all)))
            };
            crate::runtime()?.block_on(print_or_watch(out, watch, render))?;
        }
        ContextCommand::Ls(_) => {
            let all = context::load(&context::path().map_err(usage)?).map_err(usage)?;
            if !all.contexts.is_empty() || out.format != crate::output::Format::Table {
                out.doc(&document(&all), || listing(&all))?;
            } else {
                out.note("no contexts; add one with `prismctl context add NAME --api URL`, or start `prismd dev`");
            }
        }
        ContextCommand::Use { name } => {
            let path = context::path().map_err(usage)?;
            context::change(&path, |all| make_current(all, &name)).map_err(usage)?;
            out.note(&format!("the current context is {name}"));
        }
        ContextCommand::Rm { name } => {
            let remove = |all: &mut Contexts| {
                all.current.take_if(|current| *current == name);
                all.contexts
                    .remove(&name)
                    .map(drop)
                    .ok_or_else(|| ContextError::new(format!("there is no context {name}")))
            };
            context::change(&context::path().map_err(usage)?, remove).map_err(usage)?;
            known_servers::forget(&name);
            out.note(&format!("removed context {name}"));
        }
        ContextCommand::Add {
            name,
            shown,
            keep_current,
        } => add(&name, (shown, keep_current), globals, out)?,
    }
    Ok(Exit::Ok)
}

/// The client never sends a URL's password, but later commands would print it.
pub(super) fn without_login(api: String, out: &CliOutput) -> String {
    let Some((scheme, (_, host))) = api
        .split_once("://")
        .and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once('@')?)))
    else {
        return api;
    };
    out.note("the user and password in the URL are not saved, because Prism does not use them");
    format!("{scheme}://{host}")
}

fn add(
    name: &Name,
    (credentials, keep_current): (CredentialArgs, bool),
    globals: &Globals,
    out: &CliOutput,
) -> Result<(), Failure> {
    let api = globals.api.clone().ok_or_else(|| {
        Failure::usage("the address of the cluster is missing").next(format!(
            "prismctl context add {name} --api https://HOST:8008 --pin PIN"
        ))
    })?;
    let api = without_login(api, out);
    // Store absolute paths, because later commands may run in another directory.
    let absolute = |path: PathBuf| std::path::absolute(&path).unwrap_or(path);
    let token = match (&credentials.token_file, &credentials.cert) {
        (Some(path), _) => Some(read_token_file(path)?),
        (None, Some(_)) => None,
        (None, None) => token()?,
    };
    let context = Context {
        api,
        token,
        namespace: globals.namespace.clone(),
        pin: credentials.pin,
        ca: credentials.ca.map(absolute),
        cert: credentials.cert.map(absolute),
        key: credentials.key.map(absolute),
    };
    let tls = context.tls_settings().read();
    let tls = tls.map_err(|e| Failure::file(e.to_string()))?;
    check_address(&context.api, context.token.as_deref(), &tls)?;
    let tokenless = context.token.is_none() && context.cert.is_none();
    let path = context::save(name, context, !keep_current).map_err(usage)?;
    known_servers::forget(name);
    let current = if keep_current {
        ""
    } else {
        ", and is the current one"
    };
    out.note(&format!(
        "context {name} is saved in {}{current}",
        path.display()
    ));
    if tokenless {
        out.note("the context has no token: provide one in PRISM_TOKEN or on standard input");
    }
    Ok(())
}

/// Reads a token from `PRISM_TOKEN` or piped input. There is no flag, because other users can read command lines.
fn token() -> Result<Option<String>, Failure> {
    let mut text = std::env::var("PRISM_TOKEN").unwrap_or_default();
    if text.is_empty() && !std::io::stdin().is_terminal() {
        let read = crate::stdio::stdin()
            .take(64 << 10)
            .read_to_string(&mut text);
        read.map_err(|e| Failure::file(format!("cannot read a token from standard input: {e}")))?;
    }
    validate_token(&text)
}

/// Reads a token from a file, which must not be empty.
fn read_token_file(path: &std::path::Path) -> Result<String, Failure> {
    let text = std::fs::read_to_string(path)
        .map_err(|e| Failure::file(format!("cannot read {}: {e}", path.display())))?;
    validate_token(&text)?
        .ok_or_else(|| Failure::file(format!("{} contains no token", path.display())))
}

fn validate_token(text: &str) -> Result<Option<String>, Failure> {
    let text = text.trim().to_owned();
    if text.chars().any(|c| !c.is_ascii_graphic()) {
        return Err(Failure::usage(
            "invalid token: expected one line of printable ASCII without spaces",
        ));
    }
    Ok(Some(text).filter(|t| !t.is_empty()))
}

/// Validates an address before it is saved.
fn check_address(api: &str, token: Option<&str>, tls: &TlsOptions) -> Result<(), Failure> {
    Client::with_tls(api, token, Duration::from_secs(1), tls).map_err(Failure::from)?;
    Ok(())
}

fn make_current(all: &mut Contexts, name: &Name) -> Result<(), ContextError> {
    if !all.contexts.contains_key(name) {
        let known = all.contexts.keys().map(Name::as_str);
        let suggestion =
            nearest(name.as_str(), known).map_or(String::new(), |n| format!("; did you mean {n}?"));
        return Err(ContextError::new(format!(
            "there is no context {name}{suggestion}"
        )));
    }
    all.current = Some(name.clone());
    Ok(())
}

pub(super) fn usage(e: ContextError) -> Failure {
    Failure::new(Exit::Usage, prism_types::Fault::Contexts, e.to_string())
        .next("prismctl context ls")
}

/// The document for `-o json`. It never includes tokens.
fn document(all: &Contexts) -> Value {
    let entry = |(name, c): (&Name, &Context)| {
        json!({
            "name": name,
            "api": c.api,
            "servers": known_servers::of(name, &c.api),
            "namespace": c.namespace,
            "has_token": c.token.is_some(),
            "pin": c.pin,
            "has_certificate": c.cert.is_some(),
            "current": all.current.as_ref() == Some(name),
        })
    };
    Value::Array(all.contexts.iter().map(entry).collect())
}

fn listing(all: &Contexts) -> Table {
    let mut t = Table::new([
        ("", Column::Whole),
        ("name", Column::Cut),
        ("api", Column::Cut),
        ("namespace", Column::Cut),
        ("token", Column::Whole),
    ]);
    for (name, c) in &all.contexts {
        let mark = if all.current.as_ref() == Some(name) {
            "*"
        } else {
            " "
        };
        let token = match (&c.token, &c.cert) {
            (Some(_), _) => "yes",
            (None, Some(_)) => "certificate",
            (None, None) => "no",
        };
        // Without a saved namespace, the server chooses one from the token's scope.
        let namespace = c.namespace.as_ref().map_or("-", Name::as_str);
        t.row([mark, name.as_str(), &c.api, namespace, token]);
    }
    t
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_validated_before_saving() {
        for good in ["http://127.0.0.1:8008", "http://[::1]:8008", "http://host/"] {
            assert!(
                check_address(good, Some("t"), &TlsOptions::default()).is_ok(),
                "{good}"
            );
        }
        for bad in [
            "",
            "127.0.0.1:8008",
            "ftp://x",
            "http://",
            "http://a b",
            "http://h\n",
            "http://192.0.2.1:8008",
            // There is no pin or CA to verify this server with.
            "https://h:8008",
        ] {
            assert_eq!(
                check_address(bad, Some("t"), &TlsOptions::default())
                    .unwrap_err()
                    .exit(),
                Exit::Usage,
                "{bad:?}"
            );
        }
    }

    #[test]
    fn tokens_are_never_printed() {
        let all = Contexts {
            current: Some("dev".parse().unwrap()),
            contexts: [(
                "dev".parse().unwrap(),
                Context {
                    api: "http://h".into(),
                    token: Some("secret".into()),
                    ..Context::default()
                },
            )]
            .into(),
        };
        let shown = document(&all).to_string() + &listing(&all).render(None, |_| None);
        assert!(!shown.contains("secret") && shown.contains("http://h"));
    }
}
