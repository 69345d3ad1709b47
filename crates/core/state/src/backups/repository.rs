//! The stored settings of backup repositories.

use std::fmt;

use prism_types::{Name, Reason, Rejection, TimeMs};
use serde::{Deserialize, Serialize};

use crate::State;

/// Where a repository's files are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RepositoryLocation {
    /// A directory on one node.
    Directory {
        /// The node's name, which a reinstalled node keeps.
        node: Name,
        /// An absolute path. By default, `repository` in the node's data directory.
        path: Option<String>,
    },
    /// An S3 bucket, as an `s3://` or `https://` URL.
    Bucket(String),
}

impl RepositoryLocation {
    /// Parses `/DIR`, `node://NODE[/DIR]` or a bucket's URL. A bare directory is on `local_node`.
    ///
    /// # Errors
    /// `invalid` for any other text.
    pub fn parse(text: &str, local_node: &Name) -> Result<Self, Rejection> {
        let invalid = |why: &str| {
            Rejection::new(
                Reason::Invalid,
                format!("invalid repository location: {why}"),
            )
        };
        let text = text.trim_end_matches('/');
        let (node, path) = match text.split_once("://") {
            _ if text.starts_with('/') => (local_node.clone(), text),
            Some(("node", rest)) => {
                let (node, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
                (
                    node.parse::<Name>()
                        .map_err(|error| invalid(&error.to_string()))?,
                    path,
                )
            }
            Some(("s3" | "http" | "https", rest)) => {
                return match rest
                    .split('/')
                    .next()
                    .is_some_and(|host| host.contains('@'))
                {
                    true => Err(invalid("the URL must not contain credentials")),
                    false => Ok(Self::Bucket(text.to_owned())),
                };
            }
            _ => {
                return Err(invalid(
                    "expected /DIR, node://NODE[/DIR], s3://BUCKET[/PREFIX] or https://HOST/BUCKET[/PREFIX]",
                ));
            }
        };
        let path = (!path.is_empty()).then(|| path.to_owned());
        Ok(Self::Directory { node, path })
    }
}

impl fmt::Display for RepositoryLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory { node, path } => {
                write!(f, "node://{node}{}", path.as_deref().unwrap_or_default())
            }
            Self::Bucket(url) => f.write_str(url),
        }
    }
}

/// `repositories/NAME`. Its credentials are the internal secret [`Self::secret`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepositoryRecord {
    /// Unique name.
    pub name: Name,
    /// Where its files are.
    pub location: RepositoryLocation,
    /// When it was first added. The oldest repository is the default.
    pub created: TimeMs,
    /// Differs after every change of the settings, and after its node rejoins.
    pub updated: TimeMs,
    /// Whether the catalog includes the backups that the repository already had.
    pub is_listed: bool,
    /// Set from a change of its node or location until the next complete listing. Backups up to
    /// this time have not been seen there.
    #[serde(default)]
    pub unverified_up_to: Option<TimeMs>,
    /// Set if the cluster was restored from this repository.
    #[serde(default)]
    pub restored_from: Option<crate::RestorePoint>,
    /// The parts that have been checked, or are about to be.
    #[serde(default)]
    pub checks: Vec<crate::PartCheck>,
}

impl RepositoryRecord {
    /// Namespace and name of the secret that holds a repository's credentials.
    pub fn secret(repository: &Name) -> (Name, String) {
        (
            crate::access::namespace::default_name(),
            format!(".repository.{repository}"),
        )
    }
}

impl State {
    /// The repositories, by name.
    pub fn repositories(&self) -> impl Iterator<Item = &RepositoryRecord> {
        self.backups.repositories.values()
    }

    /// Looks up a repository.
    pub fn repository(&self, name: &Name) -> Option<&RepositoryRecord> {
        self.backups.repositories.get(name)
    }

    /// Looks up a repository by a user-supplied name, or else returns the default one.
    ///
    /// # Errors
    /// `not_found` if there is none.
    pub fn find_repository(&self, name: Option<&str>) -> Result<&RepositoryRecord, Rejection> {
        let Some(name) = name else {
            let message = "the cluster has no backup repository; add one with: prismctl repository add NAME LOCATION --passphrase-file FILE";
            let oldest = self.repositories().min_by_key(|it| it.created);
            return oldest.ok_or_else(|| Rejection::new(Reason::NotFound, message));
        };
        let known = self.repositories().map(|it| it.name.as_str());
        let found = self.repositories().find(|it| it.name.as_str() == name);
        found.ok_or_else(|| crate::view::not_found("repository", name, known))
    }
}
