//! Settings of the subcommands that start no node.

use std::path::{Path, PathBuf};

use super::Mode;
use super::file::read_file;
use crate::args::{Args, DaemonCommand, ServerVerb};
use crate::places::{data_dir, default_data_dirs};

impl Args {
    /// For `server recover`, returns the data directory and whether `--yes` was given.
    pub(crate) fn recover(&self) -> Option<Result<(PathBuf, bool), String>> {
        let Some(DaemonCommand::Server(ServerVerb::Recover { yes })) = self.command else {
            return None;
        };
        let from_file = match &self.config {
            Some(path) => read_file(path).map(|file| file.data_dir),
            None => Ok(prism_cli::dirs::configured_data_dir()),
        };
        let data = from_file
            .and_then(|explicit| data_dir(self.data_dir.clone().or(explicit), Mode::Bootstrap));
        Some(data.map(|data| (data, yes)))
    }

    /// For `end`, `force-start` and `purge`, returns the data directories to act on, and whether they
    /// were given explicitly instead of being this account's defaults.
    pub(crate) fn end(&self) -> Option<Result<(Vec<PathBuf>, bool), String>> {
        if !matches!(
            self.command,
            Some(
                DaemonCommand::End { .. }
                    | DaemonCommand::ForceStart { .. }
                    | DaemonCommand::Purge { .. }
            )
        ) {
            return None;
        }
        // An explicit directory needs no configuration file, which may be broken.
        if let (Some(data), None) = (&self.data_dir, &self.config) {
            let data = data_dir(Some(data.clone()), Mode::Bootstrap);
            return Some(data.map(|data| (vec![data], true)));
        }
        let from_file = self.config.as_deref().map(read_file).transpose();
        let explicit =
            from_file.map(|file| self.data_dir.clone().or(file.and_then(|f| f.data_dir)));
        Some(explicit.and_then(|explicit| match explicit {
            Some(data) => data_dir(Some(data), Mode::Bootstrap).map(|data| (vec![data], true)),
            // The system configuration may have changed since the server started, so it only adds a candidate.
            None => default_data_dirs().map(|mut all| {
                all.extend(
                    prism_cli::dirs::configured_data_dir().filter(|data| !all.contains(data)),
                );
                // Include abandoned directories only if no files are removed and `XDG_STATE_HOME`
                // does not select a separate location.
                let keeps_files = matches!(
                    self.command,
                    Some(DaemonCommand::End {
                        remove_files: false
                    })
                );
                // The work of `prismd dev` stops with it, so its directory only matters for removing files.
                all.extend(data_dir(None, Mode::Dev).ok().filter(|_| !keeps_files));
                if keeps_files && prism_cli::dirs::xdg_dir("XDG_STATE_HOME").is_none() {
                    crate::end::add_abandoned(&mut all);
                }
                (all, false)
            }),
        }))
    }

    /// For the subcommand that writes manual pages, returns the output directory.
    pub(crate) fn manual(&self) -> Option<&Path> {
        match &self.command {
            Some(DaemonCommand::Manual { into }) => Some(into),
            _ => None,
        }
    }
}
