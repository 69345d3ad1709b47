//! The released postcard layouts of the job spec. Each appends one field; no more will be added.

use prism_types::without_trailing_fields;
use serde::Deserializer;

use crate::beam::ARGS;
use crate::{EarlyStop, JobSpec, SweepWork, placeholder};

impl JobSpec {
    /// Number of layouts. The first ends before `single_instance`.
    pub const LAYOUT_COUNT: u8 = 11;

    /// Returns the oldest layout that can represent this spec.
    pub fn min_layout(&self) -> u8 {
        if self.needs_staging()
            || self.project.needs_format_5()
            || self.attached.has_placement_rules()
        {
            11
        } else if self.checkpoints.is_some() || self.sweep().is_some_and(needs_layout_9) {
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

    /// Truncates the postcard-encoded spec at the end of `encoded` to an older layout. The dropped
    /// fields must have default values ([`JobSpec::min_layout`]), which take one byte each.
    pub fn truncate_to_layout(layout: u8, encoded: &mut Vec<u8>) {
        let dropped_fields = usize::from(Self::LAYOUT_COUNT.saturating_sub(layout));
        encoded.truncate(encoded.len().saturating_sub(dropped_fields));
    }

    /// Deserialises a spec that was encoded in `layout`.
    pub fn read<'de, D: Deserializer<'de>>(layout: u8, deserializer: D) -> Result<Self, D::Error> {
        let mut spec: Self = without_trailing_fields(
            deserializer,
            usize::from(Self::LAYOUT_COUNT.saturating_sub(layout)),
        )?;
        if let crate::Work::Sweep(sweep) = &mut spec.work {
            sweep.repeat.0 = spec.project.repeat;
        }
        Ok(spec)
    }
}

/// Whether a sweep uses a search, early-stopping rule or parameter name that requires layout 9.
fn needs_layout_9(sweep: &SweepWork) -> bool {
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
