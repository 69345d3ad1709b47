//! Indexes the journal steps that a replaying agent has not requested yet, so that a conflict with
//! a new step is found without a scan.
//!
//! Step names are paths, and the part before the last `/` is the step's *fiber*. A *label* is a
//! path segment without its generated suffixes. A step is *strict* if the current program version
//! recorded it.

use std::collections::{BTreeMap, BTreeSet};

use super::ReplayRule;
use super::history::{ExpectedStep, split};
use crate::{BeginStep, StepKind, StepState, Text};

/// The fewest hexadecimal digits after a colon that count as a digest.
const DIGEST_DIGITS_MIN: usize = 8;

/// An index key: a property by which steps are looked up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    Strict,
    Last,
    Undeclared,
    Receive,
    /// The labels of all segments of the name.
    Shape(String),
    /// The input and the last label.
    Call(u64, String),
    /// The last label of a completed local step.
    Function(String),
    /// The fiber that directly contains the step.
    Fiber(String),
}

/// A new step that ran where a step of an older program version was expected. It either precedes or
/// replaces that step.
#[derive(Debug)]
struct Insertion {
    name: Text,
    /// The position of the older step.
    before: usize,
}

#[derive(Debug, Default)]
pub(super) struct UnvisitedSteps {
    /// The steps, keyed by position in the history.
    steps: BTreeMap<usize, ExpectedStep>,
    names: BTreeMap<Text, usize>,
    groups: BTreeSet<(Group, usize)>,
    /// The position of the last step in or below each fiber.
    fiber_ends: BTreeMap<String, usize>,
    /// The furthest position that each fiber has replayed.
    cursors: BTreeMap<String, usize>,
    /// Insertions, keyed by the [`Group::Shape`] of the inserted step and of the older step.
    insertions: BTreeMap<(Group, Group), Insertion>,
    /// The position of the latest `receive` whose message the run has replayed.
    last_message: Option<usize>,
    /// The furthest position that the run has replayed among the steps of each program version.
    furthest: BTreeMap<u32, usize>,
}

/// Returns the label of `LABEL:DIGEST@STASH#REPEAT`, whose other parts are optional.
pub(crate) fn label(mut segment: &str) -> &str {
    for (separator, radix, min) in [('#', 10, 1), ('@', 10, 1), (':', 16, DIGEST_DIGITS_MIN)] {
        if let Some((rest, suffix)) = segment.rsplit_once(separator)
            && suffix.len() >= min
            && suffix.chars().all(|c| c.is_digit(radix))
        {
            segment = rest;
        }
    }
    segment
}

/// Returns a name with only the label of each segment.
pub(crate) fn labels(name: &str) -> String {
    Vec::from_iter(name.split('/').map(label)).join("/")
}

fn shape(name: &str) -> Group {
    Group::Shape(labels(name))
}

fn call(name: &str, input: u64) -> Group {
    Group::Call(input, label(split(name).1).to_owned())
}

fn groups(expected: &ExpectedStep) -> Vec<Group> {
    let step = &expected.step;
    let mut groups = Vec::from_iter(expected.last.then_some(Group::Last));
    groups.extend(expected.strict.then_some(Group::Strict));
    groups.push(shape(&step.name));
    groups.push(Group::Fiber(split(&step.name).0.to_owned()));
    if step.replay.rule == ReplayRule::Undeclared {
        groups.push(Group::Undeclared);
    }
    if step.kind == StepKind::Local && step.state == StepState::Completed {
        groups.push(Group::Function(label(split(&step.name).1).to_owned()));
    }
    match step.kind {
        StepKind::Receive => groups.push(Group::Receive),
        _ => groups.extend(step.input.map(|input| call(&step.name, input))),
    }
    groups
}

impl UnvisitedSteps {
    pub fn new(history: Vec<ExpectedStep>) -> Self {
        let mut all = Self::default();
        for (at, expected) in history.into_iter().enumerate() {
            let name = &expected.step.name;
            for (end, _) in name.match_indices('/') {
                all.fiber_ends.insert(name[..end].to_owned(), at);
            }
            all.names.insert(name.clone(), at);
            all.groups
                .extend(groups(&expected).into_iter().map(|group| (group, at)));
            all.steps.insert(at, expected);
        }
        all
    }

    pub fn count(&self) -> usize {
        self.steps.len()
    }

    pub fn get(&self, name: &str) -> Option<&ExpectedStep> {
        self.steps.get(self.names.get(name)?)
    }

    pub fn earliest(&self) -> Option<&ExpectedStep> {
        self.steps.values().next()
    }

    fn first(&self, group: Group) -> Option<&ExpectedStep> {
        let mut entries = self.groups.range((group.clone(), 0)..=(group, usize::MAX));
        self.steps.get(&entries.next()?.1)
    }

    pub fn first_strict(&self) -> Option<&ExpectedStep> {
        self.first(Group::Strict)
    }

    /// Returns a step that the replay must still reach: one at the end of the history, or else the first strict step.
    pub fn ahead(&self) -> Option<&ExpectedStep> {
        self.first(Group::Last)
            .or_else(|| self.first_strict())
            .or_else(|| self.last_unreached_receive())
    }

    /// The newest step may be one that an earlier run inserted into an old iteration. Replaying it
    /// does not mean that the later iterations are over.
    fn last_unreached_receive(&self) -> Option<&ExpectedStep> {
        let receives = (Group::Receive, self.last_message?)..(Group::Receive, usize::MAX);
        let (_, at) = self.groups.range(receives).next_back()?;
        self.steps.get(at).filter(|it| {
            let mark = it.step.replay;
            mark.rule == ReplayRule::Required && self.furthest.get(&mark.epoch) < Some(at)
        })
    }

    /// Whether the run has reached the end of the history. Steps that an upgrade removed may remain.
    pub fn is_caught_up(&self) -> bool {
        self.ahead().is_none()
    }

    /// Whether code in this fiber has yet to replay steps recorded by an earlier program version.
    pub fn has_older_history(&self, fiber: &str) -> bool {
        let last = self
            .groups
            .range((Group::Last, 0)..=(Group::Last, usize::MAX));
        // A parallel fiber may have reached the end first.
        let own = self.below(fiber).take_while(|_| !fiber.is_empty());
        last.filter_map(|(_, at)| self.steps.get(at))
            .chain(own)
            .any(|expected| !expected.strict)
    }

    /// The steps of a fiber and its sub-fibers, by name.
    pub fn below(&self, fiber: &str) -> impl Iterator<Item = &ExpectedStep> + use<'_> {
        let prefix: Text = match fiber {
            "" => Text::default(),
            _ => format!("{fiber}/").into(),
        };
        self.names
            .range(prefix.clone()..)
            .take_while(move |(name, _)| name.starts_with(&*prefix))
            .filter_map(|(_, at)| self.steps.get(at))
    }

    fn remove(&mut self, name: &str) -> Option<()> {
        let at = self.names.remove(name)?;
        let expected = self.steps.remove(&at)?;
        for group in groups(&expected) {
            self.groups.remove(&(group, at));
        }
        let furthest = self.furthest.entry(expected.step.replay.epoch).or_default();
        *furthest = at.max(*furthest);
        if expected.step.message().is_some() {
            self.last_message = self.last_message.max(Some(at));
        }
        Some(())
    }

    /// Marks a step as replayed. Returns whether it was expected.
    pub fn visit(&mut self, name: &str) -> bool {
        self.advance_cursor(name);
        let found = self.remove(name).is_some();
        // Older journals hold steps that their programs skip or have abandoned.
        while self.is_caught_up()
            && let Some(expected) = self.first(Group::Undeclared)
        {
            let name = expected.step.name.clone();
            self.remove(&name);
        }
        found
    }

    pub fn visit_fiber(&mut self, fiber: &str) {
        let names = Vec::from_iter(self.below(fiber).map(|expected| expected.step.name.clone()));
        for name in names {
            self.visit(&name);
        }
    }

    /// The next step in the named step's fiber and its position, if an earlier program recorded it.
    fn next_older(&self, name: &str) -> Option<(usize, &ExpectedStep)> {
        let fiber = split(name).0;
        let from = self.cursors.get(fiber).copied().unwrap_or(0);
        let group = Group::Fiber(fiber.to_owned());
        let mut entries = self
            .groups
            .range((group.clone(), from)..=(group, usize::MAX));
        let at = entries.next()?.1;
        Some((at, self.steps.get(&at).filter(|next| !next.strict)?))
    }

    fn advance_cursor(&mut self, name: &str) {
        let Some(&at) = self.names.get(name) else {
            return;
        };
        let epoch = self.steps[&at].step.replay.epoch;
        // A step that an earlier run inserted into an old loop iteration was recorded after all the
        // old iterations, so it must not move the cursor.
        if self
            .next_older(name)
            .is_some_and(|(_, next)| next.step.replay.epoch < epoch)
        {
            self.note_insertion(name);
        } else {
            let cursor = self.cursors.entry(split(name).0.to_owned()).or_default();
            *cursor = at.max(*cursor);
        }
    }

    /// Returns the next recorded `receive` if the run is between two, and so in a finished iteration.
    /// With `is_partial`, the run may have replayed messages that this index has not seen.
    pub fn next_receive(&self, is_partial: bool) -> Option<&ExpectedStep> {
        let after = (
            Group::Receive,
            self.last_message.or(is_partial.then_some(0))?,
        );
        let (_, at) = self
            .groups
            .range(after..(Group::Receive, usize::MAX))
            .next()?;
        self.steps.get(at).filter(|_| !self.is_caught_up())
    }

    /// Whether a new step would run ahead of steps that an earlier program recorded.
    pub fn is_insertion(&self, name: &str) -> bool {
        self.has_older_history("") || self.next_older(name).is_some()
    }

    /// Remembers which recorded step was next when the named step ran.
    pub fn note_insertion(&mut self, name: &str) {
        let Some((before, next)) = self.next_older(name) else {
            return;
        };
        let key = (shape(name), shape(&next.step.name));
        let earlier = self.insertions.get(&key);
        if earlier.is_none_or(|earlier| !self.steps.contains_key(&earlier.before)) {
            let name = Text::from(name);
            self.insertions.insert(key, Insertion { name, before });
        }
    }

    /// Finds a replacement that the new step would repeat. Returns the step that the replay passed
    /// over, and the name of the step that ran instead.
    pub fn repeated_replacement(&self, name: &str) -> Option<(&ExpectedStep, &Text)> {
        let (_, next) = self.next_older(name)?;
        let earlier = self
            .insertions
            .get(&(shape(name), shape(&next.step.name)))?;
        let skipped = self.steps.get(&earlier.before)?;
        let old = &skipped.step.name;
        // Progress in a sibling fiber says nothing about this step.
        let passed = std::iter::once("")
            .chain(old.match_indices('/').map(|(end, _)| &old[..end]))
            .filter_map(|fiber| self.cursors.get(fiber))
            .any(|cursor| *cursor > earlier.before);
        (passed && *old != next.step.name).then_some((skipped, &earlier.name))
    }

    /// Returns a recorded step whose effect the new step might repeat or replace.
    pub fn conflict(&self, begin: &BeginStep) -> Option<&ExpectedStep> {
        let (rule, kind) = (begin.replay.rule, begin.action.kind());
        let strict = self
            .first_strict()
            .filter(|_| rule != ReplayRule::Undeclared);
        // A newly added `receive` would consume a new message while the program is still replaying
        // an old loop iteration.
        let takes_new_message = kind == StepKind::Receive && !self.is_caught_up();
        self.first(shape(&begin.name))
            .or_else(|| self.first(call(&begin.name, begin.input.short())))
            .or_else(|| self.first(Group::Receive).filter(|_| takes_new_message))
            .or_else(|| self.renamed(begin))
            // If the new step is skippable, assume that a matching old step without a declared rule
            // was skippable too.
            .filter(|old| {
                rule != ReplayRule::Skippable || old.step.replay.rule == ReplayRule::Required
            })
            .or(strict)
    }

    /// Finds a step whose function the program no longer defines, and that the new step may replace.
    fn renamed(&self, begin: &BeginStep) -> Option<&ExpectedStep> {
        let (defined, input) = (begin.replay.defined.as_ref()?, begin.input.short());
        let defined = BTreeSet::from_iter(defined.iter().map(|name| label(name)));
        // A parallel fiber may have reached the end first.
        let fiber_end = self.fiber_ends.get(split(&begin.name).0);
        let in_history =
            !self.is_caught_up() || fiber_end.is_some_and(|at| self.steps.contains_key(at));
        let same_input = self.first_undefined(&defined, |old| Group::Call(input, old));
        if same_input.is_some() || !in_history || begin.replay.rule == ReplayRule::Skippable {
            return same_input;
        }
        self.first_undefined(&defined, Group::Function)
    }

    /// Finds a step whose label is not in `defined`. Searches the groups that `group_of` builds,
    /// with one lookup per label.
    fn first_undefined(
        &self,
        defined: &BTreeSet<&str>,
        group_of: impl Fn(String) -> Group,
    ) -> Option<&ExpectedStep> {
        let mut from = (group_of(String::new()), 0);
        loop {
            let (group, at) = self.groups.range(from..).next()?;
            let (Group::Call(_, old) | Group::Function(old)) = group else {
                return None;
            };
            from = (group_of(old.clone()), usize::MAX);
            if from.0 != *group {
                return None;
            }
            if !defined.contains(old.as_str()) {
                return self.steps.get(at);
            }
        }
    }
}
