//! The released postcard layouts of the job spec. Each appends one field; no more will be added.

use std::borrow::Cow;

use prism_types::without_last;
use serde::Deserializer;

use crate::beam::ARGS;
use crate::{EarlyStop, JobSpec, SweepWork, placeholder};

impl JobSpec {
    /// How many there are. The first ends before `single_instance`.
    pub const FORMS: u8 = 11;

    /// The earliest form that says all of it.
    pub fn form(&self) -> u8 {
        if self.needs_staging() || self.attached.has_placement_rules() {
            11
        } else if self.checkpoints.is_some() || self.sweep().is_some_and(needs_ninth) {
            9
        } else if self.budget.is_some() {
            8
        } else if self.aggregate_resources.is_some() {
            7
        } else if self.time_counts {
            6
        } else if !self.volumes.is_empty() {
            5
        } else if !self.file_times.is_empty() {
            4
        } else if self.grace.is_some() {
            3
        } else if self.single_instance {
            2
        } else {
            1
        }
    }

    /// Makes an earlier form of a spec that has just been written, whole and in postcard, at the end of `written`. The fields that this
    /// lacks say nothing ([`JobSpec::form`]), and such a field is one byte.
    pub fn cut(form: u8, written: &mut Vec<u8>) {
        let later = usize::from(Self::FORMS.saturating_sub(form));
        written.truncate(written.len().saturating_sub(later));
    }

    /// What a worker is told that knows this form only: without the later fields that it can do without. `None` if there is one that it
    /// cannot.
    pub fn told_in(&self, form: u8) -> Option<Cow<'_, Self>> {
        if self.form() <= form {
            return Some(Cow::Borrowed(self));
        }
        let cannot = self.form() >= 9
            || form < 7 && self.aggregate_resources.is_some()
            || form < 5 && !self.volumes.is_empty()
            || form < 2 && self.single_instance;
        (!cannot).then(|| {
            let mut told = self.clone();
            told.file_times = Vec::new();
            told.grace = self.grace.filter(|_| form >= 3);
            // Only who decides has to know it.
            told.time_counts &= form >= 6;
            told.budget = None;
            Cow::Owned(told)
        })
    }

    /// Reads what was written in a form.
    ///
    /// # Errors
    /// Those of the format.
    pub fn read<'de, D: Deserializer<'de>>(form: u8, from: D) -> Result<Self, D::Error> {
        let mut spec: Self = without_last(from, usize::from(Self::FORMS.saturating_sub(form)))?;
        if let crate::Work::Sweep(sweep) = &mut spec.work {
            sweep.repeat.0 = spec.project.repeat;
        }
        Ok(spec)
    }
}

/// Whether a sweep has a search, rule or name that those cannot read who know earlier forms only.
fn needs_ninth(sweep: &SweepWork) -> bool {
    let words = sweep.runners.iter().flat_map(|runner| &runner.command);
    let mut names = sweep.space.iter().map(|(name, _)| name);
    let has_args = words
        .flat_map(|word| placeholder::names(word))
        .any(|name| name == ARGS);
    sweep.plan().is_some()
        || matches!(sweep.early_stop, Some(EarlyStop::Hyperband(_)))
        || has_args && names.clone().all(|name| name != ARGS)
        || names.any(|name| !placeholder::is_word(name))
}
