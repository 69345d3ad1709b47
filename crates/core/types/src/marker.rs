//! Phrases that identify causes in records and messages whose layout has only a text field.
//! Producers render a marker beside the typed cause, such as a [`crate::RunNote`], so that readers of
//! those layouts can infer the cause.
//!
//! To reword a marker, put the new text first and keep the old text, which stored records and older
//! nodes still use. Never reword a frozen marker: released servers or clients act on it.

use std::fmt;

macro_rules! markers {
    ($($(#[doc = $doc:literal])+ $name:ident = $($text:literal)|+,)+) => {
        /// A phrase that identifies a cause within a message.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum MessageMarker {
            $($(#[doc = $doc])+ $name,)+
        }

        impl MessageMarker {
            #[cfg(test)]
            const ALL: &[Self] = &[$(Self::$name),+];

            /// The current wording, followed by earlier ones.
            const fn wordings(self) -> &'static [&'static str] {
                match self {
                    $(Self::$name => &[$($text),+],)+
                }
            }
        }
    };
}

markers! {
    /// Starts a job message about a task that completed but may be incomplete.
    JobWarning = "warning: " | "not all is well: ",
    /// Starts a sweep message until a beam reports the metric. Frozen.
    NoBestYet = "no best yet: ",
    /// A beam completed without a usable metric.
    BeamWithoutValue = "finished, but" | "is over, but",
    /// The metric of a beam is null or NaN.
    NullMetric = " is null, ",
    /// A beam was stopped because its sweep finished.
    BeamCutOff = "was cut off",
    /// A beam was stopped by the early-stopping rule.
    BeamLagged = "lagged behind",
    /// The early-stopping rule cannot be applied to a beam.
    NoEarlyStop = "cannot be stopped early",
    /// A printed metric value was ignored.
    MetricIgnored = "does not count",
    /// A task printed no usable result.
    NoResult = "it has no result",
    /// The last line that resembles a result was skipped.
    EarlierResult = "its result comes from an earlier line" | "its result is of an earlier line",
    /// Follows the size limit that a result exceeded.
    ResultTooLarge = "are kept",
    /// Starts a note about a result that is too large, unreadable or from an earlier line.
    ResultProblem = "its result",
    /// Some output or results may have been lost.
    MaybeMissing = "may be missing",
    /// Output or files could not be stored.
    NotSaved = "could not be kept",
    /// Starts the detail of a [`crate::LateFailure::Unsaved`].
    FilesUnsaved = "the program exited with status 0, but saving its files failed: ",
    /// Starts the detail of a [`crate::LateFailure::Unusable`].
    WorkUnusable = "the program exited with status 0, but its work is unusable: ",
    /// Ends a note that early output was dropped.
    LogTruncated = "were not kept (log limit)",
    /// Starts a note about output files.
    OutputFiles = "outputs: ",
    /// Starts a note that already states the exit code.
    ExitCode = "it ended with",
    /// Precedes an error printed by a program that exited with code 0.
    IgnoredError = "it ended with code 0 but printed this on standard error: "
        | "it ended with 0 after this on standard error: ",
    /// Background processes were killed when the command exited.
    LeftRunning = "it ended and left",
    /// A run did not exit within its grace period.
    GraceExceeded = "processes still running at the end of its grace period were killed (raise `grace` to allow more time)"
        | "what still ran at the end of its grace was killed (`grace:` gives more time to save)",
    /// A run reached its own process limit.
    ProcessLimit = "processes and threads was hit",
    /// A run, sandbox, account or container reached a process limit.
    AnyProcessLimit = "processes and threads",
    /// The process limit of the account or service was reached.
    AccountLimit = "or service was hit",
    /// The process limit of the container was reached.
    ContainerLimit = "container was hit",
    /// A shared process limit is the likely cause.
    LikelySharedLimit = "(TasksMax)",
    /// Memory shared with other runs was exhausted.
    SharedMemoryLimit = "ran out",
    /// An out-of-memory kill that may not be why the run ended.
    ProcessKilled = "the kernel killed a process during the run for lack of memory"
        | "the kernel killed a program for memory meanwhile",
    /// Precedes destinations that the network rules denied.
    NetworkBlocked = "the `network` rules blocked access to" | "`network` did not let it reach",
    /// A program is on a file system that forbids execution.
    NoexecMount = "mounted noexec",
    /// Processes or files of another user could not be removed.
    ForeignOwner = "by this account",
    /// Root lacks the capabilities to remove files of other users.
    ForeignFiles = "files of other users stay",
    /// Precedes the name of a missing program. Frozen: a hashed script also prints it.
    ProgramNotFound = "program not found: ",
    /// Precedes a host path that a worker could not mount. Frozen; see [`reword_mount_failure`].
    MountSource = "show ",
    /// What users see in place of `MountSource`.
    CannotMount = "cannot mount ",
    /// Starts the line of an error tail that quotes the end of standard output.
    StdoutQuoted = "its output ended with: ",
}

impl MessageMarker {
    /// The current wording.
    pub const fn as_str(self) -> &'static str {
        self.wordings()[0]
    }

    /// Whether `message` contains this marker.
    pub fn is_in(self, message: &str) -> bool {
        self.wordings().iter().any(|text| message.contains(*text))
    }

    /// Whether `message` contains any of `markers`.
    pub fn any_in(markers: &[Self], message: &str) -> bool {
        markers.iter().any(|marker| marker.is_in(message))
    }

    /// Whether `message` starts with this marker.
    pub fn starts(self, message: &str) -> bool {
        self.wordings()
            .iter()
            .any(|text| message.starts_with(*text))
    }

    /// Whether `message` ends with this marker.
    pub fn ends(self, message: &str) -> bool {
        self.wordings().iter().any(|text| message.ends_with(*text))
    }

    /// The text after the first occurrence of this marker.
    pub fn after(self, message: &str) -> Option<&str> {
        let found = self
            .wordings()
            .iter()
            .filter_map(|text| message.split_once(*text));
        found.map(|(_, rest)| rest).max_by_key(|rest| rest.len())
    }

    /// The text before the last occurrence of this marker.
    pub fn before(self, message: &str) -> Option<&str> {
        let found = self
            .wordings()
            .iter()
            .filter_map(|text| message.rfind(*text));
        found.max().map(|at| &message[..at])
    }
}

impl fmt::Display for MessageMarker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Rewords a worker's mount failure for users; `None` for any other start failure. Workers keep the
/// released wording, because a released leader needs it to try the task on another node.
pub fn reword_mount_failure(detail: &str) -> Option<String> {
    let rest = detail.strip_prefix(MessageMarker::MountSource.as_str())?;
    Some(format!("{}{rest}", MessageMarker::CannotMount))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_wording_round_trips() {
        for marker in MessageMarker::ALL {
            let rendered = marker.to_string();
            assert!(marker.starts(&rendered) && marker.ends(&rendered));
            assert!(!marker.is_in("unrelated"));
            for text in marker.wordings() {
                let message = format!("<{text}>");
                assert!(marker.is_in(&message), "{message}");
                assert_eq!(marker.before(&message), Some("<"));
                assert_eq!(marker.after(&message), Some(">"));
            }
        }
    }

    #[test]
    fn specific_markers_imply_their_general_marker() {
        for (general, specific) in [
            (MessageMarker::ResultProblem, MessageMarker::EarlierResult),
            (MessageMarker::ExitCode, MessageMarker::IgnoredError),
            (MessageMarker::AnyProcessLimit, MessageMarker::ProcessLimit),
        ] {
            assert!(general.starts(specific.as_str()), "{specific}");
        }
    }

    #[test]
    fn only_a_mount_failure_is_reworded() {
        let reworded = reword_mount_failure("show /data: denied");
        assert_eq!(reworded.as_deref(), Some("cannot mount /data: denied"));
        assert_eq!(reword_mount_failure("start x: denied"), None);
    }
}
