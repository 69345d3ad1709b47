//! The recorded steps that a host has fetched for a replay, without I/O.

use std::collections::HashMap;

use prism_agents::Digest;
use prism_api::agent::{StartReply, StepCall, StepView};
use prism_protocol::RecordedStep;

/// A shorter replay gains nothing from the additional call.
const STEPS_MIN: usize = 4;
/// Steps in one request for a page.
const PAGE_STEPS: usize = 512;
/// No page is fetched while the unread outcomes have this size.
const UNREAD_BYTES_MAX: usize = 4 << 20;

enum StepSlot {
    /// The step is at this position of the history.
    Unfetched(usize),
    Fetched(Box<RecordedStep>),
    /// The leader answers, because the step is open, was requested before or is not in any page.
    LeaderOnly,
}

/// The way to answer a request for a step.
pub(crate) enum CacheLookup {
    /// Reply with this step.
    Hit(Box<StepView>),
    /// Fetch these steps, and look again.
    Miss(Vec<String>),
    /// The leader replays the step.
    Recorded,
    /// The step is not in the journal, or has another input there.
    New,
}

pub(crate) struct ReplayCache {
    /// Every step that the journal had when the run started.
    slots: HashMap<String, StepSlot>,
    /// The steps that may be fetched, in the order in which they finished.
    history: Vec<String>,
    unread_steps: usize,
    unread_bytes: usize,
}

fn size_of_outcome(step: &RecordedStep) -> usize {
    let result = step.view.result.as_ref().map_or(0, |it| it.as_str().len());
    result + step.view.error.as_ref().map_or(0, |it| it.message.len())
}

impl ReplayCache {
    /// Returns `None` if the replay is short, or the servers predate data format 5.
    pub fn new(start: &StartReply) -> Option<Self> {
        let required = start.history.iter();
        let required = required.filter(|step| !step.skippable && !step.cancelled);
        let history = Vec::from_iter(required.map(|step| step.name.clone()));
        if history.len() < STEPS_MIN || !start.features.iter().any(|it| it == "turns") {
            return None;
        }
        let finished = start.history.iter().map(|step| &step.name);
        let all = finished.chain(start.open_steps.iter().map(|step| &step.name));
        let mut slots = HashMap::from_iter(all.map(|name| (name.clone(), StepSlot::LeaderOnly)));
        for (at, name) in history.iter().enumerate() {
            slots
                .entry(name.clone())
                .insert_entry(StepSlot::Unfetched(at));
        }
        Some(Self {
            slots,
            history,
            unread_steps: 0,
            unread_bytes: 0,
        })
    }

    /// Answers each step at most once. Without `may_fetch`, the result is never a miss.
    pub fn look_up(&mut self, call: &StepCall, may_fetch: bool) -> CacheLookup {
        let Some(slot) = self.slots.get_mut(&call.name) else {
            return CacheLookup::New;
        };
        let is_plain = !call.turn && !call.patch;
        if let StepSlot::Unfetched(at) = *slot
            && may_fetch
            && is_plain
            && self.unread_bytes < UNREAD_BYTES_MAX
        {
            return CacheLookup::Miss(self.page_from(at));
        }
        let StepSlot::Fetched(step) = std::mem::replace(slot, StepSlot::LeaderOnly) else {
            return CacheLookup::Recorded;
        };
        self.unread_bytes -= size_of_outcome(&step);
        self.unread_steps -= 1;
        // The last step may end the replay, and queries wait until the leader knows of that.
        let is_last = self.unread_steps == 0;
        if is_last || !is_plain || call.stash.is_some_and(|given| given < step.stash) {
            return CacheLookup::Recorded;
        }
        match Digest::of(call.canonical_input().as_bytes()).short() == step.input {
            true => CacheLookup::Hit(Box::new(step.view)),
            // The leader digests an action after it has masked its secrets.
            false if call.action.is_some() => CacheLookup::Recorded,
            false => CacheLookup::New,
        }
    }

    fn page_from(&self, at: usize) -> Vec<String> {
        let names = self.history[at..].iter().take(PAGE_STEPS);
        let is_unfetched = |name: &&String| matches!(self.slots[*name], StepSlot::Unfetched(_));
        names.filter(is_unfetched).cloned().collect()
    }

    /// Stores the leader's answer for these names.
    pub fn add_page(&mut self, names: &[String], page: Vec<Option<RecordedStep>>) {
        for (name, step) in names.iter().zip(page) {
            if let Some(slot @ StepSlot::Unfetched(_)) = self.slots.get_mut(name) {
                self.unread_steps += usize::from(step.is_some());
                self.unread_bytes += step.as_ref().map_or(0, size_of_outcome);
                *slot = step.map_or(StepSlot::LeaderOnly, |step| {
                    StepSlot::Fetched(Box::new(step))
                });
            }
        }
    }
}
