//! The requests with which a worker reads other jobs' outputs. Since data format 5.

use prism_spec::ContentRange;
use prism_types::{JobId, NodeId};
use serde::{Deserialize, Serialize};

use crate::RedactedBytes;

/// A worker's request about an input. [`crate::DataAnswer::InputUnavailable`] reports a failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InputQuery {
    /// Requests a [`crate::DataAnswer::InputPage`].
    List {
        /// The job that reads the input.
        job: JobId,
        /// The position among that job's job inputs.
        input: u32,
        /// The lowest index of the producer's tasks to list.
        from: u32,
    },
    /// Reads a range of an output file through the leader, as [`crate::DataAnswer::Bytes`].
    Read {
        /// The node that serves the file.
        holder: NodeId,
        /// The job that wrote the file.
        producer: JobId,
        /// At most one batch of bytes.
        range: ContentRange,
    },
}

/// The outputs of some tasks of an input's producer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InputPage {
    /// The job that wrote the files.
    pub producer: JobId,
    /// The tasks, by index.
    pub tasks: Vec<InputTask>,
    /// The `from` of the next page, if there may be one.
    pub next: Option<u32>,
}

/// The outputs of one task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InputTask {
    /// The number that names the task's directory in the input, if it has one.
    pub directory: Option<u32>,
    /// The node that serves the files, unless that is the requesting node.
    pub holder: Option<NodeId>,
    /// The task's [`prism_spec::Manifest`].
    pub manifest: RedactedBytes,
}
