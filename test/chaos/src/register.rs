//! Models a namespace as a register that is either absent or holds a number in its quota. Writes go through the store's log, and
//! the leader serves reads.

use std::fmt;

use crate::linear::Model;

/// An operation on the register.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    /// Stores the value, creating the register if necessary.
    Put(u32),
    /// Creates the register with the value. Rejected if it exists.
    Create(u32),
    /// Updates the value. Rejected if the register does not exist.
    Set(u32),
    /// Deletes the register. Rejected if it does not exist.
    Remove,
    /// Reads the value. Rejected if the register does not exist.
    Get,
}

/// The outcome of an operation, as observed by the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The write succeeded.
    Done,
    /// The read returned this value.
    Value(u32),
    /// The operation was rejected because the register already exists or is missing.
    Rejected,
    /// The operation may or may not have been applied.
    Unknown,
}

/// An operation and its outcome.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Call {
    /// The requested operation.
    pub operation: Operation,
    /// The outcome that the client observed.
    pub outcome: Answer,
}

impl Operation {
    /// The operation's name in statistics.
    pub const fn kind(self) -> &'static str {
        match self {
            Self::Put(_) => "put",
            Self::Create(_) => "create",
            Self::Set(_) => "set",
            Self::Remove => "remove",
            Self::Get => "get",
        }
    }
}

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} -> {:?}", self.operation, self.outcome)
    }
}

/// Sequential model of the register, for the linearizability checker.
#[derive(Clone, Copy, Debug, Default)]
pub struct Register;

impl Model for Register {
    type State = Option<u32>;
    type Call = Call;

    fn start(&self) -> Option<u32> {
        None
    }

    fn step(&self, state: &Option<u32>, call: &Call) -> Option<Option<u32>> {
        // The model's next state, and whether the model rejects the operation.
        let (next, rejected) = match (call.operation, *state) {
            (Operation::Put(v), _)
            | (Operation::Create(v), None)
            | (Operation::Set(v), Some(_)) => (Some(v), false),
            (Operation::Create(_), Some(_)) => (*state, true),
            (Operation::Remove, Some(_)) => (None, false),
            (Operation::Set(_) | Operation::Remove | Operation::Get, None) => (None, true),
            (Operation::Get, Some(_)) => (*state, false),
        };
        let possible = match call.outcome {
            Answer::Done => !rejected,
            Answer::Value(v) => call.operation == Operation::Get && *state == Some(v),
            Answer::Rejected => rejected,
            Answer::Unknown => true,
        };
        possible.then_some(next)
    }
}
