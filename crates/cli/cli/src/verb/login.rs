//! `login`, `logout` and `whoami`.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use prism_api::{DEVICE_LOGIN_PATH, DeviceLoginRequest, routes};
use prism_frontend::new_token;
use prism_types::{Fault, Name, Reason, TokenId};

use super::context::usage;
use super::user::joined;
use crate::context::{self, Context, Contexts};
use crate::exit::{CliResult, Exit, Failure};
use crate::output::{CliOutput, Table, human};
use crate::server::Server;
use crate::settings::{Globals, Target};

const APPROVAL_TIMEOUT: Duration = Duration::from_secs(600);

/// Log in by approving a code in the dashboard.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl login lab --api https://lab:8008 --ca lab.pem
  prismctl login")]
pub struct LoginArgs {
    /// Context to save the login in [default: the selected context, or `login` for a new address]
    name: Option<Name>,
    /// SHA-256 pin of the server's key or root key, as shown by `prismctl ca status`
    #[arg(long, value_name = "SHA256", value_parser = super::context::pin, conflicts_with = "ca")]
    pin: Option<String>,
    /// Verify the server with these CA certificates (PEM) instead of a pin
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
}

/// Waits for approval, and saves the token in a context.
pub async fn log_in(args: LoginArgs, globals: &Globals, out: &CliOutput) -> CliResult {
    let all = context::load(&context::path().map_err(usage)?).map_err(usage)?;
    let (name, mut target) = select(args, globals, &all)?;
    target.api = super::context::without_login(target.api, out);
    let connect = |token: Option<String>| {
        Server::new(
            &Target {
                token,
                ..target.clone()
            },
            globals.request_timeout(),
            out,
        )
    };
    let old = all.contexts.get(&name);
    let occupied = || {
        Failure::usage(format!(
            "context {name} has another address or a credential that is not from a login"
        ))
        .next("choose a new context name: prismctl login NAME")
    };
    if old.is_some_and(|old| old.api != target.api || old.cert.is_some()) {
        return Err(occupied());
    }
    let mut previous = None;
    if let Some(token) = old.and_then(|old| old.token.clone()) {
        let server = connect(Some(token))?;
        match server.call(routes::CallerGet).await {
            Ok(caller) if caller.from_login == Some(true) => previous = Some(server),
            Ok(_) => return Err(occupied()),
            Err(e) if e.reason() == Some(Reason::Unauthenticated) => {}
            Err(e) => return Err(e),
        }
    }
    // Refuse an address that must not receive a token before anyone approves one.
    connect(Some("token".to_owned()))?;
    let token = await_approval(connect(None)?, globals, out).await?;
    let server = connect(Some(token.clone()))?;
    let saved = Context {
        api: target.api,
        token: Some(token),
        namespace: target.namespace,
        pin: target.tls.pin,
        ca: target
            .tls
            .ca
            .map(|path| std::path::absolute(&path).unwrap_or(path)),
        ..Context::default()
    };
    context::save(&name, saved, true).map_err(usage)?;
    if let Some(previous) = previous
        && let Err(e) = revoke(&previous).await
    {
        out.note(&format!("the previous login stays valid: {}", e.message()));
    }
    out.note(&format!("logged in; the current context is {name}"));
    if std::env::var_os("PRISM_TOKEN").is_some_and(|value| !value.is_empty()) {
        out.note("PRISM_TOKEN overrides this login; unset it");
    }
    whoami(&server, out).await
}

fn select(args: LoginArgs, globals: &Globals, all: &Contexts) -> Result<(Name, Target), Failure> {
    let name = args.name.or_else(|| globals.context.clone());
    let mut globals = globals.clone();
    let mut given = name.iter().chain(&globals.context);
    globals.context = given.find(|name| all.contexts.contains_key(*name)).cloned();
    let missing = || {
        Failure::usage("the address of the cluster is missing")
            .next("prismctl login NAME --api https://HOST:8008 --pin PIN")
    };
    let mut target = globals.target()?.ok_or_else(missing)?;
    (target.tls.cert, target.tls.key) = (None, None);
    if args.pin.is_some() || args.ca.is_some() {
        (target.tls.pin, target.tls.ca) = (args.pin, args.ca);
    }
    let name = name.or_else(|| target.context.clone());
    Ok((
        name.unwrap_or_else(|| "login".parse().expect("it is a name")),
        target,
    ))
}

async fn await_approval(
    server: Server,
    globals: &Globals,
    out: &CliOutput,
) -> Result<String, Failure> {
    let mut secret = [0; 32];
    getrandom::fill(&mut secret)
        .map_err(|e| Failure::internal(format!("cannot get random bytes: {e}")))?;
    let host = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    let body = DeviceLoginRequest {
        // The hash does not depend on the ID.
        hash: hex::encode(new_token(TokenId::new(0, 0), secret).hash),
        device: format!("prismctl on {host}"),
    };
    let first = server.call(routes::DeviceLoginPoll.json(&body)).await?;
    let url = first
        .url
        .unwrap_or_else(|| format!("{}{DEVICE_LOGIN_PATH}", server.address()));
    out.note(&format!("on any device, open {url}"));
    out.note(&format!("and enter the code {}", first.code));
    let (server, started) = (server.retrying_across_reboots(globals), Instant::now());
    while started.elapsed() < APPROVAL_TIMEOUT {
        tokio::time::sleep(Duration::from_secs(1)).await;
        if let Some(id) = server
            .call(routes::DeviceLoginPoll.json(&body))
            .await?
            .token
        {
            return Ok(new_token(id, secret).text);
        }
    }
    Err(
        Failure::failed(Fault::Usage, "the code was not approved within 10 minutes")
            .next("prismctl login"),
    )
}

async fn revoke(server: &Server) -> Result<(), Failure> {
    match server.request(routes::Logout).await {
        Err(e) if e.reason() != Some(Reason::Unauthenticated) => Err(e),
        _ => Ok(()),
    }
}

/// Revokes the login's token, and then removes it from its context.
pub async fn log_out(server: &Server, out: &CliOutput) -> CliResult {
    revoke(server).await?;
    let target = server.target();
    let forget = |all: &mut Contexts| {
        for saved in all.contexts.values_mut() {
            if saved.api == target.api && saved.token == target.token {
                saved.token = None;
            }
        }
        Ok(())
    };
    context::change(&context::path().map_err(usage)?, forget).map_err(usage)?;
    out.note("logged out; your work and schedules continue");
    Ok(Exit::Ok)
}

/// Prints the caller's identity and permissions.
pub async fn whoami(server: &Server, out: &CliOutput) -> CliResult {
    let (caller, json) = server.fetch(routes::CallerGet).await?;
    let rows = [
        ("name", Some(caller.name)),
        ("user", caller.user.map(|id| id.to_string())),
        ("server", Some(server.address().to_owned())),
        ("role", Some(caller.role.to_string())),
        (
            "namespaces",
            Some(caller.namespaces.map_or("all".to_owned(), joined)),
        ),
        ("resources", caller.resources.map(joined)),
        ("verbs", caller.verbs.map(joined)),
        ("rights", caller.allow.map(joined)),
        ("token", Some(caller.token.to_string())),
        (
            "expires",
            Some(caller.expires.map_or("never".to_owned(), human::timestamp)),
        ),
    ];
    let mut table = Table::fields();
    for (name, value) in rows {
        if let Some(value) = value {
            table.row_wrapped([name, value.as_str()]);
        }
    }
    for group in caller.groups.into_iter().flatten() {
        table.row_wrapped(["group", super::oidc::describe(group).as_str()]);
    }
    out.doc(&json, || table)?;
    Ok(Exit::Ok)
}
