//! Decides whether the node creates a cluster, joins one or runs as a worker.

use prism_daemon::SavedRole;

use super::file::File;
use super::values::{one_of, token};
use crate::addresses::servers;
use crate::args::{Args, DaemonCommand};
use crate::places::data_dir;

const HOW_TO_START: &str = "choose how to start: `prismd dev` to try Prism, `prismd --bootstrap` to create a cluster, `prismd --join=SERVER:4200` to add a server, or `prismd --role=worker --join=SERVER:4200` to add a worker; in a configuration file, use keys such as `bootstrap = true`";

/// How the node starts. Except in `Dev`, running work outlives the daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// A development node. Its work stops when it exits.
    Dev,
    /// A server that creates its own cluster.
    Bootstrap,
    /// A server that joins an existing cluster.
    Join,
    /// One of several servers that bootstrap a cluster together.
    Expect,
    /// A node that only runs work for the servers.
    Worker,
}

impl Args {
    /// Builds the arguments from clap's matches.
    pub(crate) fn read(matches: &clap::ArgMatches) -> Result<Self, clap::Error> {
        let mut args: Self = clap::FromArgMatches::from_arg_matches(matches)?;
        args.bootstrap_is_default =
            matches.value_source("bootstrap") == Some(clap::parser::ValueSource::EnvVariable);
        Ok(args)
    }

    /// Whether the node should create its own cluster.
    fn bootstraps(&self, file: &File) -> bool {
        let file_sets_mode = file.join.is_some()
            || file.bootstrap_expect.is_some()
            || file.role.as_deref() == Some("worker");
        let is_overridden = self.bootstrap_is_default && (self.sets_mode() || file_sets_mode);
        (self.bootstrap && !is_overridden) || (file.bootstrap == Some(true) && !self.sets_mode())
    }

    /// Whether the command line or environment selects a mode, which overrides `bootstrap` in the file.
    fn sets_mode(&self) -> bool {
        self.command.is_some()
            || self.join.is_some()
            || self.bootstrap_expect.is_some()
            || self.role.as_deref() == Some("worker")
    }

    /// Resolves the mode and the servers to join. An explicit data directory resumes in its previous role.
    pub(super) fn resolve_mode(&self, file: &File) -> Result<(Mode, Vec<String>), String> {
        let bootstrap = self.bootstraps(file);
        let role = self.role.as_ref().or(file.role.as_ref());
        let role = role
            .map(|role| one_of("--role", role, &["server", "worker"]))
            .transpose()?;
        let worker = role.as_deref() == Some("worker");
        let join = self.join.as_deref().or(file.join.as_deref());
        let explicit = self.data_dir.clone().or(file.data_dir.clone());
        let data = match explicit {
            None => data_dir(None, Mode::Worker).ok().filter(|_| worker),
            explicit => Some(data_dir(explicit, Mode::Worker)?),
        };
        let previous_role = data.as_deref().and_then(prism_daemon::saved_role);
        let creates_cluster = self.command.is_some() || bootstrap;
        // A replacement for a founding server has the same settings, but a join token for the existing cluster.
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
        let mode = match (expected, previous_role) {
            (Some(n), _) => expect_mode(n, creates_cluster || worker, join.is_some())?,
            (None, Some(SavedRole::Worker)) if !creates_cluster && role.is_none() => Mode::Worker,
            (None, Some(SavedRole::Server)) if !creates_cluster && !worker && join.is_none() => {
                Mode::Bootstrap
            }
            (None, None)
                if !creates_cluster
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
        let is_fresh = || {
            let data = data_dir(self.data_dir.clone().or(file.data_dir.clone()), mode);
            data.is_ok_and(|data| prism_daemon::saved_role(&data).is_none())
        };
        if mode == Mode::Bootstrap && join.is_none() && has_join_token() && is_fresh() {
            return Err("these settings would create a new cluster, but --token-file contains a join token for an existing one; to join it, set --join (PRISM_JOIN), plus --role=worker (PRISM_ROLE) for a worker".to_owned());
        }
        match (join, previous_role) {
            (None, Some(SavedRole::Worker)) => Ok((mode, Vec::new())),
            // The first server may be given `--join` while its unit file still has `--bootstrap`.
            (Some(_), Some(SavedRole::Server)) if mode == Mode::Bootstrap => {
                Ok((Mode::Join, servers(join, Mode::Join)?))
            }
            _ => Ok((mode, servers(join, mode)?)),
        }
    }
}

/// Selects the mode from the subcommand and flags.
fn mode(
    command: Option<&DaemonCommand>,
    bootstrap: bool,
    worker: bool,
    joins: bool,
) -> Result<Mode, String> {
    match (command, bootstrap) {
        (None, false) if joins && !worker => Ok(Mode::Join),
        (None, false) if worker => Ok(Mode::Worker),
        (Some(DaemonCommand::Server(_) | DaemonCommand::End { .. } | DaemonCommand::ForceStart { .. } | DaemonCommand::Purge { .. } | DaemonCommand::Version | DaemonCommand::Manual { .. }), _) => {
            Err("this subcommand does not start a node".to_owned())
        }
        (Some(_), _) | (None, true) if worker => Err("--role=worker cannot be used with `dev` or --bootstrap; a worker joins an existing cluster with --join and --token-file".to_owned()),
        (Some(DaemonCommand::Dev), false) => Ok(Mode::Dev),
        (None, true) => Ok(Mode::Bootstrap),
        (Some(DaemonCommand::Dev), true) => Err("--bootstrap cannot be used with `dev`; use `prismd dev` to try Prism or `prismd --bootstrap` for a permanent server".to_owned()),
        (None, false) => Err(HOW_TO_START.to_owned()),
    }
}

/// Validates the flags for `--bootstrap-expect`, with which several servers create a cluster together.
fn expect_mode(servers: u16, has_other_mode: bool, joins: bool) -> Result<Mode, String> {
    if has_other_mode {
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

/// Checks that `--strict-join` applies to the mode.
pub(super) fn check_strict_join(enabled: bool, mode: Mode) -> Result<(), String> {
    match mode {
        _ if !enabled => Ok(()),
        Mode::Join | Mode::Worker => Ok(()),
        Mode::Expect => Err("--strict-join cannot be used with --bootstrap-expect, which already waits for every listed server".to_owned()),
        Mode::Dev | Mode::Bootstrap => Err("--strict-join requires --join".to_owned()),
    }
}
