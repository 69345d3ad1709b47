//! Settings of the subcommands that start no node.

use std::path::{Path, PathBuf};

use super::Mode;
use super::file::read_file;
use crate::args::{Args, DaemonCommand, ServerVerb};
use crate::places::{data_dir, default_data_dirs};

impl Args {
    /// The directory and the consent, if a server is to be recovered and none started.
    pub(crate) fn recover(&self) -> Option<Result<(PathBuf, bool), String>> {
        let Some(DaemonCommand::Server(ServerVerb::Recover { yes })) = self.command else {
            return None;
        };
        let of_file = match &self.config {
            Some(path) => read_file(path).map(|file| file.data_dir),
            None => Ok(prism_cli::dirs::of_settings()),
        };
        let data =
            of_file.and_then(|named| data_dir(self.data_dir.clone().or(named), Mode::Bootstrap));
        Some(data.map(|data| (data, yes)))
    }

    /// The data directories whose work is to be ended, if that is all that is to be done.
    /// Also whether it was said which, in place of all that this account can have.
    pub(crate) fn end(&self) -> Option<Result<(Vec<PathBuf>, bool), String>> {
        if !matches!(
            self.command,
            Some(DaemonCommand::End { .. } | DaemonCommand::Purge { .. })
        ) {
            return None;
        }
        // Whoever names the place needs no settings, which may be why it is to end.
        if let (Some(data), None) = (&self.data_dir, &self.config) {
            let data = data_dir(Some(data.clone()), Mode::Bootstrap);
            return Some(data.map(|data| (vec![data], true)));
        }
        let of_file = self.config.as_deref().map(read_file).transpose();
        let named = of_file.map(|file| self.data_dir.clone().or(file.and_then(|f| f.data_dir)));
        Some(named.and_then(|named| match named {
            Some(data) => data_dir(Some(data), Mode::Bootstrap).map(|data| (vec![data], true)),
            // The machine's settings may have been edited since its server was started, so they are only one more place to look.
            None => default_data_dirs().map(|mut all| {
                all.extend(prism_cli::dirs::of_settings().filter(|data| !all.contains(data)));
                // Who names a place for state keeps apart from the rest, and files are removed only where they are expected.
                let only_ends = matches!(
                    self.command,
                    Some(DaemonCommand::End {
                        remove_files: false
                    })
                );
                // The work of `prismd dev` ends with it, and its files stay.
                all.extend(data_dir(None, Mode::Dev).ok().filter(|_| !only_ends));
                if only_ends && prism_cli::dirs::told("XDG_STATE_HOME").is_none() {
                    crate::end::add_abandoned(&mut all);
                }
                (all, false)
            }),
        }))
    }

    /// Where manual pages are to be written, if that is all that is to be done.
    pub(crate) fn manual(&self) -> Option<&Path> {
        match &self.command {
            Some(DaemonCommand::Manual { into }) => Some(into),
            _ => None,
        }
    }
}
