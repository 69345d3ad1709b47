//! Chooses the steps whose results are saved, and the saved result that a build continues from.

use std::cmp::Reverse;

use serde_json::json;

use super::plan::{BuildPlan, Step};
use crate::templates::Template;
use crate::templates::document::Document;
use crate::templates::reference::digest;

/// Per template. Each is a full snapshot.
const CHECKPOINTS_MAX: usize = 4;
/// Leaves the space in the document to the builds.
const CHECKPOINT_SETTINGS_MAX: usize = 8 << 10;

#[derive(Debug)]
pub(super) struct StepCache {
    /// For each step, a digest of the base and all steps up to it.
    keys: Vec<String>,
    /// The indexes of the steps to save.
    saved: Vec<usize>,
    forced_from: Option<usize>,
}

impl StepCache {
    pub(super) fn new(plan: &BuildPlan) -> Self {
        let base = Template {
            start_command: None,
            ready_command: None,
            ..plan.base.clone()
        };
        let (mut key, mut keys) = (json!(base).to_string(), Vec::new());
        for step in &plan.steps {
            key = digest(&json!([key, step]).to_string());
            keys.push(key.clone());
        }
        // Copied files change most often, and then the last steps. The last step's result is the build's.
        let precedes_copy = |index: usize| {
            let next = plan.steps[index + 1..]
                .iter()
                .find(|step| matches!(step, Step::Run { .. } | Step::Copy(_)));
            matches!(next, Some(Step::Copy(_)))
        };
        let mut saved = Vec::from_iter(0..keys.len().saturating_sub(1));
        saved.retain(|&index| matches!(plan.steps[index], Step::Run { .. }));
        saved.sort_by_key(|&index| Reverse((precedes_copy(index), index)));
        saved.truncate(CHECKPOINTS_MAX);
        Self {
            keys,
            saved,
            forced_from: plan.forced_from,
        }
    }

    /// The key of the finished build.
    pub(super) fn last_key(&self) -> Option<String> {
        self.keys.last().cloned()
    }

    /// Returns a checkpoint without its snapshot, if the step's result should be saved.
    pub(super) fn checkpoint(&self, index: usize, settings: &Template) -> Option<Template> {
        let checkpoint = self.saved.contains(&index).then(|| Template {
            image: None,
            start_command: None,
            ready_command: None,
            steps_key: Some(self.keys[index].clone()),
            ..settings.clone()
        });
        checkpoint.filter(|it| json!(it).to_string().len() <= CHECKPOINT_SETTINGS_MAX)
    }

    fn index_of(&self, result: &Template) -> Option<usize> {
        self.keys
            .iter()
            .position(|key| Some(key) == result.steps_key.as_ref())
    }

    /// Drops outdated checkpoints. Returns the usable results with their numbers of steps, longest first.
    pub(super) fn begin(&self, document: &mut Document) -> Vec<(usize, Template)> {
        let usable = |result: &Template| {
            self.index_of(result)
                .filter(|&index| self.forced_from.is_none_or(|first| index < first))
        };
        document.checkpoints.retain(|it| usable(it).is_some());
        for build in &mut document.builds {
            // A later build must not return to the results that this one replaces.
            if self.forced_from.is_some() && usable(&build.template).is_none() {
                build.template.steps_key = None;
            }
        }
        let builds = document.builds.iter().map(|build| &build.template);
        let results = builds.chain(&document.checkpoints).rev();
        let mut found =
            Vec::from_iter(results.filter_map(|it| Some((usable(it)? + 1, it.clone()))));
        found.sort_by_key(|(steps, _)| Reverse(*steps));
        found
    }

    pub(super) fn record(&self, document: &mut Document, checkpoint: &Template) {
        let all = &mut document.checkpoints;
        all.retain(|it| it.steps_key != checkpoint.steps_key);
        if all.len() >= CHECKPOINTS_MAX {
            let is_unwanted = |it: &Template| {
                self.index_of(it)
                    .is_none_or(|index| !self.saved.contains(&index))
            };
            let evicted = all.iter().position(is_unwanted).unwrap_or(0);
            all.remove(evicted);
        }
        all.push(checkpoint.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs one command per letter, and returns the number of cached steps.
    fn build(document: &mut Document, commands: &str, forced_from: Option<usize>) -> usize {
        let run = |letter: char| Step::Run {
            command: letter.to_string(),
            user: None,
        };
        let plan = BuildPlan {
            base: Template::default(),
            steps: commands.chars().map(run).collect(),
            cache_key: String::new(),
            forced_from,
        };
        let cache = StepCache::new(&plan);
        let cached = cache.begin(document).first().map_or(0, |found| found.0);
        for checkpoint in
            (cached..commands.len()).filter_map(|index| cache.checkpoint(index, &plan.base))
        {
            cache.record(document, &checkpoint);
        }
        cached
    }

    #[test]
    fn a_changed_or_forced_step_outdates_those_after_it() {
        for (commands, forced_from, cached) in [
            ("abcx", None, 3),
            ("axcd", None, 1),
            ("xbcd", None, 0),
            ("abcd", Some(2), 2),
        ] {
            let mut document = Document::default();
            build(&mut document, "abcd", None);
            assert_eq!(
                build(&mut document, commands, forced_from),
                cached,
                "{commands}"
            );
        }
    }

    #[test]
    fn a_growing_template_keeps_only_its_last_checkpoints() {
        let mut document = Document::default();
        build(&mut document, "abcde", None);
        build(&mut document, "abcdefgh", None);
        assert_eq!(document.checkpoints.len(), CHECKPOINTS_MAX);
        assert_eq!(build(&mut document, "abcdefgx", None), 7);
    }
}
