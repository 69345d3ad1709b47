//! Decides whether the node creates a cluster, joins one or runs as a worker.

use prism_daemon::StartedAs;

use super::file::File;
use super::values::{one_of, token};
use crate::addresses::servers;
use crate::args::{Args, DaemonCommand};
use crate::places::data_dir;

const HOW_TO_START: &str = "choose how to start: `prismd dev` to try Prism, `prismd --bootstrap` to create a cluster, `prismd --join=SERVER:4200` to add a server, or `prismd --role=worker --join=SERVER:4200` to add a worker; in a configuration file, use keys such as `bootstrap = true`";

/// How the node lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// What it runs ends with it.
    Dev,
    /// What it runs goes on without it.
    Bootstrap,
    /// One of several servers; what it runs goes on without it.
    Join,
    /// One of several that found a cluster together; what it runs goes on without it.
    Expect,
    /// It runs work for a server; what it runs goes on without it.
    Worker,
}

impl Args {
    /// From what the parser found.
    pub(crate) fn read(found: &clap::ArgMatches) -> Result<Self, clap::Error> {
        let mut args: Self = clap::FromArgMatches::from_arg_matches(found)?;
        args.bootstrap_is_default =
            found.value_source("bootstrap") == Some(clap::parser::ValueSource::EnvVariable);
        Ok(args)
    }

    /// Whether it is to begin a cluster of its own.
    fn bootstraps(&self, file: &File) -> bool {
        let file_begins = file.join.is_some()
            || file.bootstrap_expect.is_some()
            || file.role.as_deref() == Some("worker");
        let gives_way = self.bootstrap_is_default && (self.begins() || file_begins);
        (self.bootstrap && !gives_way) || (file.bootstrap == Some(true) && !self.begins())
    }

    /// Whether the command line or the environment says how to begin, which counts above `bootstrap` of the file.
    fn begins(&self) -> bool {
        self.command.is_some()
            || self.join.is_some()
            || self.bootstrap_expect.is_some()
            || self.role.as_deref() == Some("worker")
    }

    /// How the node lives, and the servers that it is told of. A data directory that is named goes on as what it was.
    pub(super) fn how(&self, file: &File) -> Result<(Mode, Vec<String>), String> {
        let bootstrap = self.bootstraps(file);
        let role = self.role.as_ref().or(file.role.as_ref());
        let role = role
            .map(|role| one_of("--role", role, &["server", "worker"]))
            .transpose()?;
        let worker = role.as_deref() == Some("worker");
        let join = self.join.as_deref().or(file.join.as_deref());
        let named = self.data_dir.clone().or(file.data_dir.clone());
        let data = match named {
            None => data_dir(None, Mode::Worker).ok().filter(|_| worker),
            named => Some(data_dir(named, Mode::Worker)?),
        };
        let was = data.as_deref().and_then(prism_daemon::started_as);
        let begins = self.command.is_some() || bootstrap;
        // A founder is replaced by a machine with the same settings, and a token of the cluster that is there by now.
        let token_file = self.token_file.as_ref().or(file.token_file.as_ref());
        let has_join_token = || {
            token_file.is_some_and(|path| {
                path.is_file() && matches!(token::<prism_daemon::JoinToken>(path), Ok(Some(_)))
            })
        };
        let expected = self
            .bootstrap_expect
            .or(file.bootstrap_expect)
            .filter(|_| !has_join_token());
        let mode = match (expected, was) {
            (Some(n), _) => expect_mode(n, begins || worker, join.is_some())?,
            (None, Some(StartedAs::Worker)) if !begins && role.is_none() => Mode::Worker,
            (None, Some(StartedAs::Server)) if !begins && !worker && join.is_none() => {
                Mode::Bootstrap
            }
            (None, None)
                if !begins
                    && !worker
                    && join.is_none()
                    && let Some(data) = &data =>
            {
                return Err(format!(
                    "{} has no data to resume from; check that its disk is mounted, or {HOW_TO_START}",
                    data.display()
                ));
            }
            (None, _) => mode(self.command.as_ref(), bootstrap, worker, join.is_some())?,
        };
        let founds = || {
            let data = data_dir(self.data_dir.clone().or(file.data_dir.clone()), mode);
            data.is_ok_and(|data| prism_daemon::started_as(&data).is_none())
        };
        if mode == Mode::Bootstrap && join.is_none() && has_join_token() && founds() {
            return Err("these settings would create a new cluster, but --token-file contains a join token for an existing one; to join it, set --join (PRISM_JOIN), plus --role=worker (PRISM_ROLE) for a worker".to_owned());
        }
        match (join, was) {
            (None, Some(StartedAs::Worker)) => Ok((mode, Vec::new())),
            // The first server is told where the others are now, and its unit file still says how it began.
            (Some(_), Some(StartedAs::Server)) if mode == Mode::Bootstrap => {
                Ok((Mode::Join, servers(join, Mode::Join)?))
            }
            _ => Ok((mode, servers(join, mode)?)),
        }
    }
}

/// How the node lives, as the command line says.
fn mode(
    verb: Option<&DaemonCommand>,
    bootstrap: bool,
    worker: bool,
    joins: bool,
) -> Result<Mode, String> {
    match (verb, bootstrap) {
        (None, false) if joins && !worker => Ok(Mode::Join),
        (None, false) if worker => Ok(Mode::Worker),
        (Some(DaemonCommand::Server(_) | DaemonCommand::End { .. } | DaemonCommand::Purge { .. } | DaemonCommand::Manual { .. }), _) => {
            Err("this subcommand does not start a node".to_owned())
        }
        (Some(_), _) | (None, true) if worker => Err("--role=worker cannot be used with `dev` or --bootstrap; a worker joins an existing cluster with --join and --token-file".to_owned()),
        (Some(DaemonCommand::Dev), false) => Ok(Mode::Dev),
        (None, true) => Ok(Mode::Bootstrap),
        (Some(DaemonCommand::Dev), true) => Err("--bootstrap cannot be used with `dev`; use `prismd dev` to try Prism or `prismd --bootstrap` for a permanent server".to_owned()),
        (None, false) => Err(HOW_TO_START.to_owned()),
    }
}

/// The same when several servers are to found a cluster together.
fn expect_mode(servers: u16, other: bool, joins: bool) -> Result<Mode, String> {
    if other {
        return Err("--bootstrap-expect cannot be used with `dev`, --bootstrap or --role=worker: it starts one of the initial servers of a new cluster".to_owned());
    }
    if !(1..=7).contains(&servers) {
        return Err(format!(
            "--bootstrap-expect: expected 1 to 7 servers, found {servers}"
        ));
    }
    if servers > 1 && !joins {
        return Err("--bootstrap-expect needs --join with the initial servers, such as --join=a:4200,b:4200,c:4200".to_owned());
    }
    Ok(Mode::Expect)
}

/// Whether there is anything to be strict about.
pub(super) fn strict(asked: bool, mode: Mode) -> Result<(), String> {
    match mode {
        _ if !asked => Ok(()),
        Mode::Join | Mode::Worker => Ok(()),
        Mode::Expect => Err("--strict-join cannot be used with --bootstrap-expect, which already waits for every listed server".to_owned()),
        Mode::Dev | Mode::Bootstrap => Err("--strict-join requires --join".to_owned()),
    }
}
