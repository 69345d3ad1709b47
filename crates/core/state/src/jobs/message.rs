//! Changes a job's message together with its notes.

use prism_types::{JobNotes, MessageMarker, RunNote, RunNotes};

use crate::JobRecord;

impl JobRecord {
    /// Replaces the message and clears its notes.
    pub(crate) fn set_message(&mut self, message: String) {
        self.message = message;
        self.notes = JobNotes::default();
    }

    /// Replaces the message with a warning.
    pub(crate) fn set_warning(&mut self, why: &str) {
        self.set_message(warning(why));
        self.notes.is_warning = true;
    }

    /// Explains why the sweep has no best beam. With `outlasts_best`, the explanation becomes a
    /// warning once there is one.
    pub(crate) fn set_no_best(&mut self, why: &str, outlasts_best: bool) {
        self.set_message(format!("{}{why}", MessageMarker::NoBestYet));
        let when_best = match outlasts_best {
            true => warning(why),
            false => String::new(),
        };
        self.notes.when_best = Some(when_best.into());
        self.notes.when_finished = Some(format!("no best: {why}").into());
    }

    /// Records the task that the message is about, and the notes of any detail that it quotes.
    pub(crate) fn attribute_message(&mut self, task: u32, quoted: RunNotes) {
        self.notes.task = Some(task);
        self.notes.ignored_error = quoted.has(RunNote::IgnoredError);
    }

    /// Puts `first` before the message, which later notices then no longer replace.
    pub(crate) fn prepend_message(&mut self, first: &str) {
        let joined = |rest: &str| match rest.is_empty() {
            true => first.to_owned(),
            false => format!("{first}; {rest}"),
        };
        self.message = joined(&self.message);
        self.notes = JobNotes {
            ignored_error: self.notes.ignored_error,
            task: self.notes.task,
            when_finished: self
                .notes
                .when_finished
                .as_deref()
                .map(|text| joined(text).into()),
            ..JobNotes::default()
        };
    }

    /// Updates the message now that the sweep has a best beam.
    pub(crate) fn update_message_for_best(&mut self) {
        match self.notes.when_best.take() {
            Some(text) if text.is_empty() => self.set_message(String::new()),
            Some(text) => {
                self.message = text.into();
                self.notes.is_warning = true;
                self.notes.when_finished = None;
            }
            None => {}
        }
    }

    /// Updates the message now that the job has finished.
    pub(crate) fn update_message_for_finish(&mut self) {
        if let Some(text) = self.notes.when_finished.take() {
            self.message = text.into();
            self.notes.when_best = None;
        }
    }
}

fn warning(why: &str) -> String {
    format!("{}{why}", MessageMarker::JobWarning)
}
