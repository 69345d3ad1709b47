//! Calls about what a node keeps beside its runs, and what a worker asks its leader for. Since version 9 of the session; new variants go to the end.

use bytes::Bytes as Blob;
use prism_spec::Piece;
use prism_types::{Bytes, Id, JobId, Name, TaskRef};
use serde::{Deserialize, Serialize};

/// Bytes that no log shows.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Opaque(pub Blob);

impl std::fmt::Debug for Opaque {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Opaque")
    }
}

/// A look at the contents of a scope, which one node may take at another's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ContentQuery {
    /// [`DataAnswer::Size`] of a digest.
    Size(String),
    /// [`DataAnswer::Bytes`] of a batch.
    Read(Vec<Piece>),
}

/// A call to a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataCall {
    /// Which of these digests a namespace lacks: [`DataAnswer::Missing`].
    Missing(Name, Vec<String>),
    /// Takes a batch.
    Write(Name, Vec<Piece>, Opaque),
    /// Looks into a scope.
    Content(String, ContentQuery),
    /// Gets these trees whole, and keeps them for a job if one is named.
    Hold(Name, Vec<String>, Option<JobId>),
    /// The manifest of a task's outputs: [`DataAnswer::Bytes`].
    Outputs(TaskRef),
    /// A piece of one of them: [`DataAnswer::Bytes`].
    Output(JobId, Piece),
    /// An image's name with its digest, asked of its registry anew if so said: [`DataAnswer::Image`].
    Resolve(String, bool),
    /// Gets such an image.
    Pull(String),
    /// [`DataAnswer::Usage`]: each image that is being pulled, with the bytes that have come and all.
    Pulls,
    /// Removes an image.
    RemoveImage(String),
    /// Makes a managed volume by its key, unless it is there.
    CreateVolume(String, Bytes),
    /// Removes one that nothing uses.
    RemoveVolume(String),
    /// [`DataAnswer::Usage`]: each managed volume, with the bytes that it holds and may hold.
    Volumes,
    /// A server's sealing key by its id: [`DataAnswer::Bytes`].
    Key(u64),
    /// Has a server keep one.
    KeepKey(u64, Opaque),
}

/// What came of a [`DataCall`] or a [`Want`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataAnswer {
    /// It is done.
    Done,
    /// Bytes.
    Bytes(Opaque),
    /// A number of bytes.
    Size(u64),
    /// Digests, each with the first byte that is missing.
    Missing(Vec<(String, u64)>),
    /// `NAME@sha256:DIGEST`
    Image(String),
    /// Names, each with a part and a whole.
    Usage(Vec<(String, u64, u64)>),
}

impl DataAnswer {
    /// One of bytes.
    pub fn bytes(bytes: impl Into<Blob>) -> Self {
        Self::Bytes(Opaque(bytes.into()))
    }

    /// Its bytes; none if it is of another kind.
    pub fn into_bytes(self) -> Blob {
        match self {
            Self::Bytes(bytes) => bytes.0,
            _ => Blob::new(),
        }
    }
}

/// What a worker asks its leader for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Want {
    /// The value of a secret, for a job or sandbox that was placed on it.
    Secret(Id, String),
    /// Contents of a scope from another node; with the digest of an image, from one that has that.
    Content(String, Option<String>, ContentQuery),
    /// That another node pulls the image of this job or sandbox.
    Image(Id),
}

impl DataCall {
    /// [`DataCall::Hold`] of a job's trees.
    pub fn hold(spec: &prism_spec::JobSpec, job: Option<JobId>) -> Self {
        let trees = spec.project.trees.iter().map(|tree| tree.sha256.clone());
        Self::Hold(spec.namespace.clone(), trees.collect(), job)
    }
}
