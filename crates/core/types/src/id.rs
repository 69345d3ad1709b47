//! Identifiers that sort by creation time. The proposer of a command generates them, never the state machine.

use std::fmt::{self, Write};
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Crockford base 32, lower case: the alphabet of ULIDs (github.com/ulid/spec).
const ALPHABET: &[u8; 32] = b"0123456789abcdefghjkmnpqrstvwxyz";

/// A 128-bit ULID: 48 bits of Unix milliseconds, 80 bits of entropy. Prints as 26 characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Id(pub u128);

/// The error for an invalid ID string.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an id: expected 26 characters of 0-9 and a-z without i, l, o, u")]
pub struct IdError(pub String);

impl Id {
    /// Builds an id from a creation time (Unix milliseconds) and 80 bits of entropy (higher bits are dropped).
    pub fn new(unix_ms: u64, entropy: u128) -> Self {
        Self((u128::from(unix_ms) & 0xffff_ffff_ffff) << 80 | entropy & ((1 << 80) - 1))
    }

    /// Creation time in Unix milliseconds.
    pub fn unix_ms(self) -> u64 {
        u64::try_from(self.0 >> 80).expect("48 bits fit")
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = [0u8; 26];
        let mut rest = self.0;
        for c in text.iter_mut().rev() {
            *c = ALPHABET[(rest & 31) as usize];
            rest >>= 5;
        }
        f.write_str(std::str::from_utf8(&text).expect("the alphabet is ASCII"))
    }
}

/// The value of each byte in [`ALPHABET`]. The supervisor parses a task's id many times.
static DIGITS: [Option<u8>; 256] = {
    let (mut digits, mut value) = ([None; 256], 0);
    while value < ALPHABET.len() {
        digits[ALPHABET[value] as usize] = Some(value as u8);
        value += 1;
    }
    digits
};

impl FromStr for Id {
    type Err = IdError;

    fn from_str(s: &str) -> Result<Self, IdError> {
        let bad = || IdError(s.chars().take(64).collect());
        if s.len() != 26 {
            return Err(bad());
        }
        let mut value: u128 = 0;
        for (i, c) in s.bytes().enumerate() {
            let digit = DIGITS[usize::from(c)].ok_or_else(bad)?;
            if i == 0 && digit > 7 {
                return Err(bad());
            }
            value = value << 5 | u128::from(digit);
        }
        Ok(Self(value))
    }
}

impl Serialize for Id {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        if s.is_human_readable() {
            s.collect_str(self)
        } else {
            self.0.serialize(s)
        }
    }
}

impl<'de> Deserialize<'de> for Id {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        if d.is_human_readable() {
            let text = String::deserialize(d)?;
            text.parse().map_err(serde::de::Error::custom)
        } else {
            u128::deserialize(d).map(Self)
        }
    }
}

macro_rules! typed_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub Id);

        impl $name {
            /// Builds an id from a creation time (Unix milliseconds) and 80 bits of entropy.
            pub fn new(unix_ms: u64, entropy: u128) -> Self {
                Self(Id::new(unix_ms, entropy))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl FromStr for $name {
            type Err = IdError;

            fn from_str(s: &str) -> Result<Self, IdError> {
                s.parse().map(Self)
            }
        }
    };
}

typed_id!(
    /// A durable agent.
    AgentId
);
typed_id!(
    /// One run of a pipeline.
    PipelineId
);
typed_id!(
    /// A schedule.
    ScheduleId
);
typed_id!(
    /// A job or a sweep (a sweep is a job whose tasks are points of a search space).
    JobId
);
typed_id!(
    /// A node. The ID is permanent and stored in the node's data directory.
    NodeId
);
typed_id!(
    /// An instance: a sandbox or a replica of a workload.
    InstanceId
);
typed_id!(
    /// A workload.
    WorkloadId
);
typed_id!(
    /// The public part of an API token. The secret is never stored.
    TokenId
);
typed_id!(
    /// A user who logs in through an identity provider.
    UserId
);

/// A compact node number for task records. It is assigned at registration and never reused.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct NodeNo(pub u32);

/// A fencing token that increases with every leader change. Writes with an older token are rejected.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Fence(pub u64);

/// Identifies one attempt of one task. Results are keyed by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TaskRef {
    /// The job.
    pub job: JobId,
    /// Index of the task in the job, from 0.
    pub index: u32,
    /// Attempt, from 1; counts failures and losses alike, so it never repeats.
    pub attempt: u32,
}

/// The fencing token of a task attempt, which lets other systems reject stale runs. It increases
/// with each attempt and with each later job, and fits a JavaScript number exactly.
pub fn fence_of(job: JobId, attempt: u32) -> u64 {
    job.0.unix_ms() * 1_000 + u64::from(attempt)
}

/// Identifies a run within a runtime. Matches `[a-z0-9.-]{1,100}` and is never reused on a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RunId(String);

/// No real instance has this creation time, which is in the year 10889.
const TASK_ALIAS_TIME: u64 = (1 << 48) - 1;

impl InstanceId {
    /// The ID under which a node keeps the execs and channels of a task's attempt.
    pub fn task_alias(task: TaskRef) -> Self {
        let digest = crate::Digest::of(RunId::task(task).as_str().as_bytes());
        let [high, low, ..] = <[u64; 4]>::from(digest);
        Self::new(TASK_ALIAS_TIME, (u128::from(high) << 64) | u128::from(low))
    }

    /// Whether [`Self::task_alias`] returned this ID.
    pub fn is_task_alias(self) -> bool {
        self.0.unix_ms() == TASK_ALIAS_TIME
    }
}

impl RunId {
    /// Validates and wraps a string.
    ///
    /// # Errors
    /// Fails if it is empty, longer than 100 bytes, starts with a dot or has a character outside `[a-z0-9.-]`.
    pub fn new(text: impl Into<String>) -> Result<Self, IdError> {
        let text = text.into();
        let ok = (1..=100).contains(&text.len())
            && !text.starts_with('.')
            && text
                .bytes()
                .all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-'));
        if ok {
            Ok(Self(text))
        } else {
            Err(IdError(text.chars().take(64).collect()))
        }
    }

    /// The run of one attempt of a task: `t.<job>.<index>.<attempt>`.
    pub fn task(t: TaskRef) -> Self {
        // Called several times for each task; `format!` would reallocate twice.
        let mut text = String::with_capacity(40);
        write!(text, "t.{}.{}.{}", t.job, t.index, t.attempt).expect("a string takes any text");
        Self(text)
    }

    /// The run ID of a sandbox: `s.<sandbox>`.
    pub fn sandbox(id: InstanceId) -> Self {
        Self(format!("s.{id}"))
    }

    /// The run ID of an exec inside a sandbox: `e.<sandbox>.<exec>`.
    pub fn exec(id: InstanceId, exec: &str) -> Result<Self, IdError> {
        Self::new(format!("e.{id}.{exec}"))
    }

    /// Names the run in messages. An exec is named by the ID that its caller knows.
    pub fn label(&self) -> String {
        match self.0.strip_prefix("e.").and_then(|id| id.split_once('.')) {
            Some((_, exec)) => format!("exec {exec}"),
            None => format!("run {self}"),
        }
    }

    /// The task attempt, if this is a task's run ID.
    pub fn as_task(&self) -> Option<TaskRef> {
        let mut parts = self.0.strip_prefix("t.")?.split('.');
        let task = TaskRef {
            job: parts.next()?.parse().ok()?,
            index: parts.next()?.parse().ok()?,
            attempt: parts.next()?.parse().ok()?,
        };
        parts.next().is_none().then_some(task)
    }

    /// Whether this is the run of a long-lived instance: `s.<id>`.
    pub fn is_instance(&self) -> bool {
        self.0.starts_with("s.")
    }

    /// The ID as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for RunId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_round_trips_through_text() {
        for raw in [0, 1, u128::MAX, Id::new(1_700_000_000_000, 12345).0] {
            let id = Id(raw);
            assert_eq!(id.to_string().parse::<Id>(), Ok(id));
        }
        assert_eq!(Id::new(1_700_000_000_000, 7).unix_ms(), 1_700_000_000_000);
    }

    #[test]
    fn each_attempt_has_its_own_alias() {
        let job = JobId::new(1, 1);
        let alias = |index, attempt| {
            InstanceId::task_alias(TaskRef {
                job,
                index,
                attempt,
            })
        };
        assert_ne!(alias(0, 1), alias(0, 2));
        assert_ne!(alias(0, 1), alias(1, 1));
        assert!(alias(0, 1).is_task_alias() && !InstanceId(job.0).is_task_alias());
    }

    #[test]
    fn hostile_ids_are_refused() {
        for text in [
            "",
            "x",
            "8zzzzzzzzzzzzzzzzzzzzzzzzz",
            "0000000000000000000000000I",
            "../../../../../../etc/passwd",
            "ÄÄÄÄÄÄÄÄÄÄÄÄÄ",
        ] {
            assert!(text.parse::<Id>().is_err(), "{text}");
        }
        for text in ["", "..", "a/b", "A", "a\0", ".hidden"] {
            assert!(RunId::new(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn the_label_of_an_exec_omits_its_sandbox() {
        let run = RunId::exec(InstanceId::default(), "7").unwrap();
        assert_eq!(run.label(), "exec 7");
    }

    #[test]
    fn a_task_run_names_its_task() {
        let t = TaskRef {
            job: JobId::new(5, 6),
            index: 7,
            attempt: 8,
        };
        assert_eq!(RunId::task(t).as_task(), Some(t));
        assert_eq!(RunId::sandbox(InstanceId::default()).as_task(), None);
    }
}
