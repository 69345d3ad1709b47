//! Errors from staging. Their text becomes the detail of a failed start.

use std::io;
use std::path::PathBuf;

use prism_types::{Name, Right};

use crate::membership::MembershipError;

/// Why the inputs of a job or instance could not be prepared.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StagingError {
    /// What a field of the spec names could not be prepared.
    #[error("{field}: {error}")]
    Field { field: String, error: io::Error },
    /// An action, such as "mount /data", failed.
    #[error("cannot {action}: {error}")]
    Action { action: String, error: io::Error },
    #[error("devices: this node does not offer {0}")]
    DeviceMissing(Name),
    #[error(
        "this node's supervisor is too old for image settings; restart prismd while the node is idle"
    )]
    OldSupervisor,
    #[error(
        "this node's supervisor is too old for `model_apis` and request rules; restart prismd while the node is idle"
    )]
    OldRelay,
    #[error("inputs: this node has no --bucket")]
    NoBucket,
    #[error("inputs: cannot download {key} from the bucket: {error}{fix}")]
    Download {
        key: String,
        error: io::Error,
        fix: &'static str,
    },
    #[error("inputs: cannot read the outputs of {producer}: {error}")]
    JobInput { producer: String, error: io::Error },
    #[error("there is no snapshot {0:?} on this node")]
    SnapshotMissing(String),
    #[error(
        "cannot mount {at}: {} has become a symbolic link; undo that, or confirm it with `prismctl stack up --binds host`",
        .link.display()
    )]
    LinkedBind { at: String, link: PathBuf },
    #[error(
        "cannot give {} to user {uid}: {error}; a rootless node needs subordinate IDs for that",
        .path.display()
    )]
    BindOwner {
        path: PathBuf,
        uid: u32,
        error: io::Error,
    },
    /// Holds the description of the work that can write.
    #[error(
        "volumes: Docker cannot mount a subpath or relative bind while {0} can write to the volume or directory that contains it; stop it or make its mount read-only"
    )]
    SubpathWriter(String),
    #[error("this node does not allow {setting} without --allow {right}")]
    NotAllowed { setting: &'static str, right: Right },
    #[error(
        "this node's free GPU capacity is split across several GPUs or in use by a local run; try again when other work has finished"
    )]
    GpusBusy,
    #[error("services: {0}")]
    Services(MembershipError),
    #[error("the node is shutting down")]
    ShuttingDown,
    /// An error whose text already names its subject.
    #[error(transparent)]
    Io(io::Error),
}

/// Returns a function that attributes an error to its spec field.
pub(crate) fn field_error(field: &str) -> impl Fn(io::Error) -> StagingError {
    move |error| StagingError::Field {
        field: field.to_owned(),
        error,
    }
}

/// Returns a function that attributes an error to the action that failed.
pub(crate) fn cannot(action: &str) -> impl Fn(io::Error) -> StagingError {
    move |error| StagingError::Action {
        action: action.to_owned(),
        error,
    }
}
