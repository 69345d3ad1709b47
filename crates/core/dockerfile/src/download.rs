//! The URL sources of `ADD`.
//!
//! A download runs like a `RUN` step on the host image, so that it has the build's network rules,
//! rights and limits. `ADD` then copies the file from that step's result.

use serde::{Deserialize, Serialize};

use crate::error::{Result, invalid, unsupported};
use crate::{RunMount, RunStep};

/// A file that `ADD` downloads.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Download {
    /// An HTTP or HTTPS URL, which may contain a password.
    pub url: String,
    /// `--checksum` as `ALGORITHM:HEX`.
    pub checksum: Option<String>,
    /// The proxy build arguments.
    pub proxy_env: Vec<(String, String)>,
}

impl Download {
    /// The mount point of [`RunMount::Downloader`].
    pub const MOUNT_POINT: &str = "/prism";
    /// The name of Prism's executable in that mount.
    pub const PROGRAM: &str = "prism";
    /// The name of the node's root certificates in that mount.
    pub const ROOTS: &str = "roots.pem";
    /// The first argument of the downloader. The URL and the optional checksum follow.
    pub const SUBCOMMAND: &str = "build-download";
    /// The directory that receives the file, and nothing else.
    pub const DIRECTORY: &str = "/download";

    /// The step that downloads the file.
    pub fn step(&self) -> RunStep {
        let mounted = |name: &str| format!("{}/{name}", Self::MOUNT_POINT);
        let mut command = vec![mounted(Self::PROGRAM), Self::SUBCOMMAND.to_owned()];
        command.push(self.url.clone());
        command.extend(self.checksum.clone());
        RunStep {
            command,
            env: vec![("SSL_CERT_FILE".to_owned(), mounted(Self::ROOTS))],
            proxy_env: self.proxy_env.clone(),
            user: None,
            workdir: "/".to_owned(),
            mounts: vec![RunMount::Downloader],
            network: true,
        }
    }
}

pub(crate) fn is_remote(source: &str) -> bool {
    source.contains("://") || (source.starts_with("git@") && source.contains(':'))
}

/// A URL can contain a password, so the messages omit it.
pub(crate) fn check_url(url: &str) -> Result<()> {
    let scheme = url.split_once("://").map_or("git", |(scheme, _)| scheme);
    let path = url.split(['?', '#']).next().unwrap_or(url);
    match scheme {
        "http" | "https" if !path.ends_with(".git") => Ok(()),
        "http" | "https" | "git" | "ssh" => Err(unsupported(
            "ADD from a Git repository is not supported; clone it in a RUN instruction",
        )),
        _ => Err(invalid(
            "ADD downloads only http:// and https:// URLs; download this one in a RUN instruction",
        )),
    }
}

pub(crate) fn check_checksum(text: &str) -> Result<()> {
    let is_hex = |digits: &str| {
        digits
            .bytes()
            .all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
    };
    match text
        .split_once(':')
        .map(|(name, hex)| (name, hex.len(), is_hex(hex)))
    {
        Some(("sha256", 64, true) | ("sha384", 96, true) | ("sha512", 128, true)) => Ok(()),
        _ => Err(invalid(format!(
            "--checksum must be sha256:, sha384: or sha512: and a digest in lowercase hexadecimal, not `{text}`"
        ))),
    }
}
