//! Settings of the history export.

use std::path::PathBuf;

use prism_server::HistorySettings;

use crate::help;
use crate::settings::Mode;

pub(crate) const FILE_KEYS: [&str; 2] = ["history_url", "history_password_file"];

// Both the flags and the keys of the configuration file.
#[derive(Default, clap::Args, serde::Deserialize)]
#[serde(default)]
pub(crate) struct HistoryArgs {
    /// Write nodes, jobs, tasks, workloads and events to this PostgreSQL database, as `postgres://USER@HOST/DATABASE`; set it on every server
    #[arg(long, global = true, env = "PRISM_HISTORY_URL", value_name = "URL")]
    #[arg(help_heading = help::MONITORING, hide_env_values = true)]
    history_url: Option<String>,
    /// Read the password for --history-url from this file
    #[arg(
        long,
        global = true,
        env = "PRISM_HISTORY_PASSWORD_FILE",
        value_name = "FILE"
    )]
    #[arg(help_heading = help::MONITORING)]
    pub(crate) history_password_file: Option<PathBuf>,
}

// Hides the URL, which may contain a password.
prism_types::opaque_debug!(HistoryArgs);

pub(crate) fn read(
    flags: HistoryArgs,
    file: HistoryArgs,
    mode: Mode,
) -> Result<Option<HistorySettings>, String> {
    let password_file = flags.history_password_file.or(file.history_password_file);
    match flags.history_url.or(file.history_url) {
        Some(_) if mode == Mode::Worker => {
            Err("--history-url is for servers; remove it from this worker".to_owned())
        }
        Some(url) => HistorySettings::new(&url, password_file).map(Some),
        None if password_file.is_some() => {
            Err("--history-password-file requires --history-url".to_owned())
        }
        None => Ok(None),
    }
}
