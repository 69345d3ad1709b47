//! The part of an agent's record that serves its fork points and the forks of its program.

use prism_types::{AgentId, is_default};
use serde::{Deserialize, Serialize};

use crate::{AgentRecord, BlobRef, Digest, PendingUpgrade};

/// The bookkeeping for forks. Most agents have none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForkLedger {
    /// The replaced programs that kept points need, oldest first.
    #[serde(rename = "p", default, skip_serializing_if = "is_default")]
    pub past_programs: Vec<PastProgram>,
    /// An upper bound on the files that only points in memory keep. Archiving measures them.
    #[serde(rename = "u", default, skip_serializing_if = "is_default")]
    pub unmeasured_bytes: u64,
    /// No sub-agent up to this ID prevents a fork, so the end of a turn need not read them again.
    #[serde(rename = "c", default, skip_serializing_if = "is_default")]
    pub settled_child: Option<AgentId>,
    /// The last turn in which the program forked itself.
    #[serde(rename = "t", default, skip_serializing_if = "is_default")]
    pub forked_turn: u64,
    /// The number of forks in that turn.
    #[serde(rename = "n", default, skip_serializing_if = "is_default")]
    pub fork_count: u32,
    /// The fork to continue from when the open turn succeeds.
    #[serde(rename = "a", default, skip_serializing_if = "is_default")]
    pub adoption: Option<ForkAdoption>,
    /// In a program's fork, the parent's directory version that has the files which the fork started
    /// with. It is only compared, so its blobs may be gone.
    #[serde(rename = "b", default, skip_serializing_if = "is_default")]
    pub base_directory: Option<BlobRef>,
    /// A version that is about to be committed, and has the same files as the current one.
    #[serde(rename = "d", default, skip_serializing_if = "is_default")]
    pub unchanged_directory: Option<BlobRef>,
}

/// A program that an upgrade has replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastProgram {
    /// The last turn that it ended.
    #[serde(rename = "t")]
    pub last_turn: u64,
    /// The program and its settings.
    #[serde(rename = "p")]
    pub version: PendingUpgrade,
}

/// A program's choice among its forks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForkAdoption {
    /// The fork whose files the agent takes.
    #[serde(rename = "f")]
    pub fork: AgentId,
    /// Whether the agent also takes the fork's state.
    #[serde(rename = "s", default, skip_serializing_if = "is_default")]
    pub state: bool,
    /// Whether the agent's own changes to its files since the fork may be lost.
    #[serde(rename = "o", default, skip_serializing_if = "is_default")]
    pub overwrites_files: bool,
}

impl AgentRecord {
    pub(crate) fn fork_ledger(&self) -> Option<&ForkLedger> {
        self.turns.as_ref()?.forks.as_deref()
    }

    /// Whether the program has forked itself in the open turn.
    pub fn has_turn_forks(&self) -> bool {
        self.fork_ledger().is_some_and(|it| it.fork_count > 0)
    }

    /// See [`ForkLedger::adoption`].
    pub(crate) fn adoption(&self) -> Option<ForkAdoption> {
        self.fork_ledger()?.adoption
    }

    /// See [`ForkLedger::base_directory`].
    pub(crate) fn base_directory(&self) -> Option<BlobRef> {
        self.fork_ledger()?.base_directory
    }

    pub(crate) fn past_programs(&self) -> impl Iterator<Item = &PendingUpgrade> {
        let all = self.fork_ledger().into_iter();
        all.flat_map(|it| &it.past_programs).map(|it| &it.version)
    }

    /// The programs that must stay stored: [`Self::programs`], and those of the agent's fork points.
    pub fn kept_programs(&self) -> impl Iterator<Item = Digest> {
        (self.programs()).chain(self.past_programs().map(|it| it.program))
    }

    /// See [`ForkLedger::unmeasured_bytes`].
    pub(crate) fn unmeasured_point_bytes(&self) -> u64 {
        let ledger = self.fork_ledger().filter(|_| self.counts.turns > 0);
        ledger.map_or(0, |it| it.unmeasured_bytes)
    }

    pub(crate) fn current_version(&self) -> PendingUpgrade {
        PendingUpgrade {
            program: self.program,
            grace: self.grace,
            methods: self.methods.as_deref().cloned(),
        }
    }

    /// The program of a fork that starts at a point with this program and gets no new one. An agent
    /// of a type has its current version, because the type decides about its agents' programs.
    pub fn fork_program(&self, of_point: Digest) -> Option<PendingUpgrade> {
        if self.membership.is_some() || self.program == of_point {
            return Some(self.current_version());
        }
        self.past_programs()
            .find(|it| it.program == of_point)
            .cloned()
    }
}
