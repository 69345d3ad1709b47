//! Derives notes from the text of records and messages whose layout has no field for them.

use super::{JobNotes, RunNote, RunNotes};
use crate::{MessageMarker, RunReport};

const MARKERS: &[(MessageMarker, RunNote)] = &[
    (MessageMarker::BeamCutOff, RunNote::BeamCutOff),
    (MessageMarker::BeamLagged, RunNote::BeamLagged),
    (MessageMarker::NoEarlyStop, RunNote::NoEarlyStop),
    (MessageMarker::MetricIgnored, RunNote::MetricIgnored),
    (MessageMarker::NoResult, RunNote::NoResult),
    (MessageMarker::EarlierResult, RunNote::EarlierResult),
    (MessageMarker::ResultTooLarge, RunNote::ResultTooLarge),
    (MessageMarker::MaybeMissing, RunNote::MaybeMissing),
    (MessageMarker::NotSaved, RunNote::NotSaved),
    (MessageMarker::OutputFiles, RunNote::OutputFiles),
    (MessageMarker::IgnoredError, RunNote::IgnoredError),
    (MessageMarker::LeftRunning, RunNote::LeftRunning),
    (MessageMarker::GraceExceeded, RunNote::GraceExceeded),
    (MessageMarker::ProcessLimit, RunNote::ProcessLimit),
    (MessageMarker::AccountLimit, RunNote::SharedProcessLimit),
    (MessageMarker::ContainerLimit, RunNote::SharedProcessLimit),
    (
        MessageMarker::LikelySharedLimit,
        RunNote::SharedProcessLimit,
    ),
    (MessageMarker::SharedMemoryLimit, RunNote::SharedMemoryLimit),
    (MessageMarker::ProcessKilled, RunNote::ProcessKilled),
    (MessageMarker::NetworkBlocked, RunNote::NetworkBlocked),
    (MessageMarker::NoexecMount, RunNote::NoexecMount),
    (MessageMarker::ForeignOwner, RunNote::ForeignOwner),
    (MessageMarker::ForeignFiles, RunNote::ForeignOwner),
    (MessageMarker::ProgramNotFound, RunNote::ProgramNotFound),
    (MessageMarker::FilesUnsaved, RunNote::FilesUnsaved),
    (MessageMarker::WorkUnusable, RunNote::WorkUnusable),
];

impl RunReport {
    /// Adds the notes that `detail` implies. Call it on every report decoded from postcard.
    pub fn infer_legacy_notes(&mut self) {
        self.notes
            .insert(RunNotes::from_legacy_detail(&self.detail));
    }

    /// Adds the notes implied by the error tail that was decoded from postcard with this report.
    pub fn infer_legacy_tail_notes(&mut self, tail: &str) {
        self.notes.insert(RunNotes::from_legacy_tail(tail));
    }
}

impl RunNotes {
    /// The notes that the detail of a report implies.
    pub fn from_legacy_detail(detail: &str) -> Self {
        if detail.is_empty() {
            return Self::NONE;
        }
        let found = MARKERS.iter().filter(|(marker, _)| marker.is_in(detail));
        let mut notes: Self = found.map(|(_, note)| *note).collect();
        // These two markers are also part of more specific ones.
        if MessageMarker::AnyProcessLimit.is_in(detail)
            && !notes.has_any(&[RunNote::ProcessLimit, RunNote::SharedProcessLimit])
        {
            notes.insert(RunNote::StartProcessLimit);
        }
        if MessageMarker::ResultProblem.is_in(detail)
            && !notes.has_any(&[RunNote::EarlierResult, RunNote::ResultTooLarge])
        {
            notes.insert(RunNote::OutputUnreadable);
        }
        let mount = [MessageMarker::MountSource, MessageMarker::CannotMount];
        if MessageMarker::any_in(&mount, detail) && detail.contains(": No such file") {
            notes.insert(RunNote::MountMissing);
        }
        notes
    }

    /// The notes that the error tail of a task implies.
    pub fn from_legacy_tail(tail: &str) -> Self {
        match tail.trim_end().rsplit_once('\n') {
            Some((_, last)) if MessageMarker::StdoutQuoted.starts(last) => {
                RunNote::StdoutQuoted.into()
            }
            _ => Self::NONE,
        }
    }
}

impl JobNotes {
    /// The notes that the message of a job implies.
    pub fn from_legacy_message(message: &str) -> Self {
        let no_best = MessageMarker::NoBestYet;
        let outlasts_best = MessageMarker::BeamWithoutValue.is_in(message)
            && !MessageMarker::NullMetric.is_in(message);
        let when_best = message
            .strip_prefix(no_best.as_str())
            .map(|why| match outlasts_best {
                true => format!("{}{why}", MessageMarker::JobWarning),
                false => String::new(),
            });
        Self {
            is_warning: MessageMarker::JobWarning.starts(message),
            repeats_points: message.starts_with("the search asks for "),
            ignored_error: MessageMarker::IgnoredError.is_in(message),
            task: first_task(message),
            when_best: when_best.map(String::into_boxed_str),
            when_finished: no_best.is_in(message).then(|| {
                message
                    .replacen(no_best.as_str(), "no best: ", 1)
                    .into_boxed_str()
            }),
        }
    }
}

/// The number in the first `beam N` or `task N:`.
fn first_task(message: &str) -> Option<u32> {
    let words = message.split(' ');
    words
        .clone()
        .zip(words.skip(1))
        .find_map(|pair| match pair {
            ("beam", number) => number.parse().ok(),
            ("task", number) => number.strip_suffix(':')?.parse().ok(),
            _ => None,
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_details_gain_their_notes() {
        for (detail, note) in [
            (
                "it ended with 0 after this on standard error: x",
                RunNote::IgnoredError,
            ),
            (
                "its result is of an earlier line: x",
                RunNote::EarlierResult,
            ),
            (
                "the limit of 8 processes and threads was hit",
                RunNote::ProcessLimit,
            ),
            (
                "show /data: No such file or directory",
                RunNote::MountMissing,
            ),
            (
                "cannot mount /data: No such file or directory",
                RunNote::MountMissing,
            ),
        ] {
            assert_eq!(
                RunNotes::from_legacy_detail(detail),
                RunNotes::from(note),
                "{detail}"
            );
        }
    }

    #[test]
    fn a_refused_mount_is_not_a_missing_one() {
        assert!(RunNotes::from_legacy_detail("show /data: Permission denied").is_empty());
    }

    #[test]
    fn an_old_sweep_message_gains_its_replacements() {
        let notes = JobNotes::from_legacy_message("no best yet: beam 3 is over, but x");
        let expected = JobNotes {
            task: Some(3),
            when_best: Some("warning: beam 3 is over, but x".into()),
            when_finished: Some("no best: beam 3 is over, but x".into()),
            ..JobNotes::default()
        };
        assert_eq!(notes, expected);
    }
}
