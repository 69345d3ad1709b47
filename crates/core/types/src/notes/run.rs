//! Codes for the conditions that a run report describes.

use std::fmt;

use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

macro_rules! notes {
    ($($(#[doc = $doc:literal])+ $name:ident = $code:literal,)+) => {
        /// A condition that the message of a run describes.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum RunNote {
            $($(#[doc = $doc])+ $name,)+
        }

        impl RunNote {
            /// Every note.
            pub const ALL: &[Self] = &[$(Self::$name),+];

            /// The stable name in records, messages and the API.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => $code,)+
                }
            }
        }
    };
}

notes! {
    /// The beam was stopped because its sweep finished.
    BeamCutOff = "beam_cut_off",
    /// The beam was stopped by the early-stopping rule.
    BeamLagged = "beam_lagged",
    /// The early-stopping rule could not be applied to the beam.
    NoEarlyStop = "no_early_stop",
    /// A printed metric value was ignored.
    MetricIgnored = "metric_ignored",
    /// The task printed something that resembles a result but is unusable.
    NoResult = "no_result",
    /// The last line that resembles a result was skipped.
    EarlierResult = "earlier_result",
    /// The result exceeded the size limit.
    ResultTooLarge = "result_too_large",
    /// The saved output could not be read.
    OutputUnreadable = "output_unreadable",
    /// Some output or results may have been lost.
    MaybeMissing = "maybe_missing",
    /// Output or files could not be stored.
    NotSaved = "not_saved",
    /// Output files are missing, were refused or are not uploaded yet.
    OutputFiles = "output_files",
    /// The program printed an error and exited with code 0.
    IgnoredError = "ignored_error",
    /// Background processes were stopped when the command exited.
    LeftRunning = "left_running",
    /// The run did not exit within its grace period.
    GraceExceeded = "grace_exceeded",
    /// The run or its sandbox reached its process limit.
    ProcessLimit = "process_limit",
    /// The process limit of the account, service or container was probably reached.
    SharedProcessLimit = "shared_process_limit",
    /// A process limit prevented the run from starting.
    StartProcessLimit = "start_process_limit",
    /// Memory shared with other runs was exhausted.
    SharedMemoryLimit = "shared_memory_limit",
    /// An out-of-memory kill occurred that may not be why the run ended.
    ProcessKilled = "process_killed",
    /// The network rules denied a destination.
    NetworkBlocked = "network_blocked",
    /// A program is on a file system that forbids execution.
    NoexecMount = "noexec_mount",
    /// Processes or files of another user could not be removed.
    ForeignOwner = "foreign_owner",
    /// The program or its interpreter does not exist.
    ProgramNotFound = "program_not_found",
    /// The host path of a volume does not exist. The message names the path.
    MountMissing = "mount_missing",
    /// The last line of the error tail quotes the end of standard output.
    StdoutQuoted = "stdout_quoted",
    /// The message only restates the exit code.
    ExitCodeOnly = "exit_code_only",
    /// The command failed, and ran without its image's entrypoint, directory or user.
    ImageSettings = "image_settings",
    /// The user of a login command does not exist.
    UserNotFound = "user_not_found",
    /// The working directory of a login command does not exist.
    DirectoryNotFound = "directory_not_found",
    /// An input in the bucket was written after the job was submitted.
    InputChanged = "input_changed",
    /// A background process still held an exec's output, and what it writes later is discarded.
    /// The message omits this, because clients may treat any message as an error.
    BackgroundOutput = "background_output",
    /// Prism refused a model call, for example because a budget was spent.
    ModelCallRefused = "model_call_refused",
    /// The program exited with status 0, and the run failed because its files were not saved.
    FilesUnsaved = "files_unsaved",
    /// The program exited with status 0, and the run failed because its work cannot be used.
    WorkUnusable = "work_unusable",
}

const _: () = assert!(RunNote::ALL.len() <= u64::BITS as usize);

/// A set of [`RunNote`]s, serialized as a list of names. Unknown names are skipped.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct RunNotes(u64);

impl RunNotes {
    /// The empty set.
    pub const NONE: Self = Self(0);

    /// Adds a note or a set of notes.
    pub fn insert(&mut self, notes: impl Into<Self>) {
        self.0 |= notes.into().0;
    }

    /// Whether the set contains `note`.
    pub fn has(self, note: RunNote) -> bool {
        self.0 & Self::from(note).0 != 0
    }

    /// Whether the set contains any of `notes`.
    pub fn has_any(self, notes: &[RunNote]) -> bool {
        notes.iter().any(|note| self.has(*note))
    }

    /// Whether the set is empty.
    pub fn is_empty(self) -> bool {
        self == Self::NONE
    }

    /// Whether some work may be unfinished or lost even if the run succeeded.
    pub fn may_lack_work(self) -> bool {
        self.has_any(&[
            RunNote::MaybeMissing,
            RunNote::NotSaved,
            RunNote::LeftRunning,
        ])
    }

    fn iter(self) -> impl Iterator<Item = RunNote> {
        RunNote::ALL
            .iter()
            .copied()
            .filter(move |note| self.has(*note))
    }
}

impl From<RunNote> for RunNotes {
    fn from(note: RunNote) -> Self {
        Self(1 << (note as u32))
    }
}

impl FromIterator<RunNote> for RunNotes {
    fn from_iter<I: IntoIterator<Item = RunNote>>(notes: I) -> Self {
        let mut all = Self::NONE;
        for note in notes {
            all.insert(note);
        }
        all
    }
}

impl fmt::Debug for RunNotes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

impl Serialize for RunNotes {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut list = to.serialize_seq(Some(self.0.count_ones() as usize))?;
        for note in self.iter() {
            list.serialize_element(note.as_str())?;
        }
        list.end()
    }
}

impl<'de> Deserialize<'de> for RunNotes {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let names = Vec::<String>::deserialize(from)?;
        let find = |name: &String| {
            RunNote::ALL
                .iter()
                .copied()
                .find(|note| note.as_str() == name.as_str())
        };
        Ok(names.iter().filter_map(find).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{RunReport, TimeMs, named};

    #[test]
    fn every_note_survives_the_named_encoding() {
        for note in RunNote::ALL {
            let mut report = RunReport::not_started(TimeMs(1), "");
            report.add_note(*note, "any text");
            let bytes = named::append(&report, Vec::new()).unwrap();
            assert_eq!(named::decode::<RunReport>(&bytes).unwrap(), report);
        }
    }

    #[test]
    fn an_unknown_note_is_skipped() {
        let notes: RunNotes = serde_json::from_str(r#"["future", "no_result"]"#).unwrap();
        assert_eq!(notes, RunNotes::from(RunNote::NoResult));
    }
}
