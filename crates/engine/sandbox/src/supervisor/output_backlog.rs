//! Holds output that is waiting for disk space or a reader, blocking the writer. A run is reported
//! as finished only once all its output is readable, because the output contains its result.

use std::time::{Duration, Instant};

use prism_runtime::{RunObservation, Volume};
use prism_sys::beneath::remove_tree;
use prism_sys::start_error::StartErrorKind;
use prism_types::RunId;
use rustix::event::epoll::EventFlags;

use super::output::Segments;
use super::run::{Run, RunKind};
use super::state::Supervisor;

/// How often it is tried again: when the disk is full, and when a reader is behind.
const ROOM_AGAIN: Duration = Duration::from_secs(1);
const READER_AGAIN: Duration = Duration::from_millis(5);

/// What waits.
#[derive(Debug, Default)]
pub struct OutputBacklog {
    /// Runs that are over, with their reports.
    over: Vec<(RunObservation, Vec<Segments>)>,
    /// Streams of living runs, which are not read while much waits.
    stuck: Vec<(usize, usize)>,
    due: Option<Instant>,
}

impl OutputBacklog {
    /// When it is tried again.
    pub fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Sees to a stream again when there may be room, or its reader has come nearer.
    pub fn wait(&mut self, stream: (usize, usize), for_reader: bool) {
        if !self.stuck.contains(&stream) {
            self.stuck.push(stream);
        }
        self.look_again(for_reader);
    }

    fn look_again(&mut self, for_reader: bool) {
        let pause = if for_reader { READER_AGAIN } else { ROOM_AGAIN };
        let due = Instant::now() + pause;
        self.due = Some(self.due.map_or(due, |sooner| sooner.min(due)));
    }

    /// Whether a finished run still has output to write.
    pub fn contains(&self, id: &RunId) -> bool {
        self.over.iter().any(|(run, _)| run.id == *id)
    }

    /// Those that are over, as whoever asks is to see them: their end is no news yet.
    pub fn observed(&self) -> impl Iterator<Item = RunObservation> + '_ {
        self.over.iter().map(|(run, _)| RunObservation {
            exited: None,
            ..run.clone()
        })
    }
}

/// Removes the files of a task that is over. They go once its end is told, and may be what fills the disk.
pub(super) fn make_room(run: &Run) {
    let Some(dir) = &run.scratch else { return };
    let own: &[&str] = match run.kind {
        // An instance needs its files for the next launch.
        _ if run.is_instance() => &[],
        RunKind::Task => &["upper"],
        // What it has put in the place of a volume is yet to be copied.
        RunKind::Unsandboxed if dir.join(Volume::LINKS).exists() => &["tmp"],
        RunKind::Unsandboxed => &["tmp", "work"],
        _ => &[],
    };
    for name in own {
        let _then_it_waits =
            std::fs::File::open(dir).and_then(|dir| remove_tree(dir, name.as_ref()));
    }
}

impl Supervisor {
    /// Tells of a run that is over once its output is on the disk.
    pub(super) fn tell_of(
        &mut self,
        run: RunObservation,
        start_error: StartErrorKind,
        unsaved: Vec<Segments>,
    ) {
        let Some(run) = self.begins_later(run, start_error) else {
            return;
        };
        if unsaved.is_empty() {
            return self.record_exit(run);
        }
        let for_reader = unsaved.iter().any(Segments::waits_for_reader);
        if !for_reader {
            super::log_line(&format!(
                "{}: output is waiting for free disk space",
                run.id
            ));
        }
        self.backlog.over.push((run, unsaved));
        self.backlog.look_again(for_reader);
    }

    /// Tries again to write what waits.
    pub(super) fn save_more(&mut self, now: Instant) {
        if self.backlog.due.is_none_or(|due| due > now) {
            return;
        }
        self.backlog.due = None;
        for (mut run, mut segments) in std::mem::take(&mut self.backlog.over) {
            segments.retain_mut(|segments| !segments.flush());
            if segments.is_empty() {
                self.record_exit(run);
            } else {
                run.pid = 0;
                let for_reader = segments.iter().any(Segments::waits_for_reader);
                self.backlog.over.push((run, segments));
                self.backlog.look_again(for_reader);
            }
        }
        for (index, n) in std::mem::take(&mut self.backlog.stuck) {
            let run = self.runs[index].as_mut();
            let Some(stream) = run.and_then(|run| run.streams[n].as_mut()) else {
                continue;
            };
            let saved = stream.flush();
            let (stuck, for_reader) = (stream.is_blocked(), stream.waits_for_reader());
            if !saved {
                self.backlog.wait((index, n), for_reader);
            }
            if !stuck {
                self.resume_stream((index, n), EventFlags::IN);
            }
        }
    }
}
