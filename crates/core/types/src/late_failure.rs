//! Failures that a node finds after a program has exited with status 0.
//!
//! Released leaders take status 0 for a success, and cannot decode a new [`StopCause`]. A node
//! therefore sends status 1 with a [`RunNote`]. A leader that knows the note records
//! [`RunReport::program_exit`] instead.

use crate::{ExitStatus, MessageMarker, Reason, RunNote, RunReport, StopCause};

/// Why a run fails although its program exited with status 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LateFailure {
    /// The work is finished, but its files were not saved. A task is not retried.
    Unsaved,
    /// The work is incomplete or cannot be used. A task is retried like any other failed task.
    Unusable,
}

impl LateFailure {
    /// The reason that clients see. Every data format can store it.
    pub const fn reason(self) -> Reason {
        match self {
            Self::Unsaved => Reason::Internal,
            Self::Unusable => Reason::Invalid,
        }
    }

    const fn note(self) -> RunNote {
        match self {
            Self::Unsaved => RunNote::FilesUnsaved,
            Self::Unusable => RunNote::WorkUnusable,
        }
    }

    const fn marker(self) -> MessageMarker {
        match self {
            Self::Unsaved => MessageMarker::FilesUnsaved,
            Self::Unusable => MessageMarker::WorkUnusable,
        }
    }
}

impl RunReport {
    /// Fails a successful run because of `why`. A run that has already failed only gains the text.
    pub fn fail_late(&mut self, failure: LateFailure, why: &str) {
        if self.failure().is_some() {
            self.add_detail(why);
            return;
        }
        self.exit = ExitStatus::Code(1);
        self.notes.insert(failure.note());
        let earlier = std::mem::replace(&mut self.detail, format!("{}{why}", failure.marker()));
        if !earlier.is_empty() {
            self.add_detail(&earlier);
        }
    }

    /// The failure that [`Self::fail_late`] recorded, if any.
    pub fn late_failure(&self) -> Option<LateFailure> {
        [LateFailure::Unsaved, LateFailure::Unusable]
            .into_iter()
            .find(|it| self.cause == StopCause::None && self.notes.has(it.note()))
    }

    /// The status with which the program really exited.
    pub fn program_exit(&self) -> ExitStatus {
        match self.late_failure() {
            Some(_) => ExitStatus::Code(0),
            None => self.exit,
        }
    }
}
