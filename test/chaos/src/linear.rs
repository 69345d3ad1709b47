//! Linearizability checker: looks for an instant within each call such that, in that order, a single object would give the same
//! responses.
//!
//! Uses the search of Wing and Gong ("Testing and Verifying Concurrent Objects", 1993) with Lowe's optimisations ("Testing for
//! linearizability", 2017): linearized calls are removed from a list of invocations and responses, and visited pairs of call set
//! and state are memoised. A call with an unknown outcome may take effect at any later time, or never.

use std::collections::HashSet;
use std::fmt::Debug;
use std::hash::Hash;

/// The sequential specification of an object.
pub trait Model {
    /// The object's state.
    type State: Clone + Eq + Hash + Debug;
    /// A request together with its response.
    type Call: Debug;

    /// Returns the initial state.
    fn start(&self) -> Self::State;

    /// Returns the state after `call`, or `None` if its response is impossible in `state`.
    fn step(&self, state: &Self::State, call: &Self::Call) -> Option<Self::State>;
}

/// A call with its start and end times, in nanoseconds of one monotonic clock.
#[derive(Clone, Debug)]
pub struct Span<C> {
    /// The request and its response.
    pub call: C,
    /// Invocation time.
    pub from: u64,
    /// Response time, or `None` if the outcome is unknown.
    pub to: Option<u64>,
}

/// The result of the search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A valid order exists.
    Linearizable,
    /// No valid order exists.
    NotLinearizable {
        /// Number of calls in the longest valid prefix.
        placed: usize,
        /// History index of the first completed call that could not extend that prefix.
        stuck: usize,
    },
    /// The search reached its step limit.
    Undecided,
}

/// An invocation or a response in the event list.
#[derive(Clone, Copy)]
struct Entry {
    call: usize,
    /// For an invocation, the index of its response. `None` for a response.
    end: Option<usize>,
    before: usize,
    after: usize,
}

/// Index of the list's sentinel head. [`NONE`] marks the end.
const HEAD: usize = 0;
const NONE: usize = usize::MAX;

/// A doubly linked list of invocations and responses in time order. Calls can be removed and reinserted.
struct EventList(Vec<Entry>);

impl EventList {
    fn new<C>(history: &[Span<C>]) -> Self {
        let mut events: Vec<(u64, bool, usize)> = Vec::with_capacity(history.len() * 2);
        for (at, span) in history.iter().enumerate() {
            events.push((span.from, false, at));
            // On a tie, invocations sort before responses, which permits more orders.
            events.push((span.to.unwrap_or(u64::MAX), true, at));
        }
        events.sort_unstable();
        let mut entries = vec![Entry {
            call: NONE,
            end: None,
            before: NONE,
            after: NONE,
        }];
        let mut invocations = vec![NONE; history.len()];
        for (_, is_end, call) in events {
            let at = entries.len();
            entries[at - 1].after = at;
            entries.push(Entry {
                call,
                end: None,
                before: at - 1,
                after: NONE,
            });
            if is_end {
                entries[invocations[call]].end = Some(at);
            } else {
                invocations[call] = at;
            }
        }
        Self(entries)
    }

    fn first(&self) -> usize {
        self.0[HEAD].after
    }

    fn unlink(&mut self, at: usize) {
        let Entry { before, after, .. } = self.0[at];
        self.0[before].after = after;
        if after != NONE {
            self.0[after].before = before;
        }
    }

    fn relink(&mut self, at: usize) {
        let Entry { before, after, .. } = self.0[at];
        self.0[before].after = at;
        if after != NONE {
            self.0[after].before = at;
        }
    }

    /// Removes a call's invocation and response from the list.
    fn lift(&mut self, invocation: usize) {
        self.unlink(invocation);
        if let Some(end) = self.0[invocation].end {
            self.unlink(end);
        }
    }

    fn unlift(&mut self, invocation: usize) {
        if let Some(end) = self.0[invocation].end {
            self.relink(end);
        }
        self.relink(invocation);
    }
}

/// A bit set of call indices.
#[derive(Clone, PartialEq, Eq, Hash)]
struct CallSet(Vec<u64>);

impl CallSet {
    fn set(&mut self, at: usize, on: bool) {
        let bit = 1 << (at % 64);
        match on {
            true => self.0[at / 64] |= bit,
            false => self.0[at / 64] &= !bit,
        }
    }
}

/// Searches for a linearization in at most `steps` steps.
pub fn check<M: Model>(model: &M, history: &[Span<M::Call>], steps: u64) -> Verdict {
    let mut list = EventList::new(history);
    let mut placed = CallSet(vec![0; history.len().div_ceil(64)]);
    let mut seen = HashSet::new();
    let mut stack: Vec<(usize, M::State)> = Vec::new();
    let mut state = model.start();
    let mut at = list.first();
    // Completed calls that are not linearized yet. At zero, the remaining calls may never have taken effect.
    let mut pending = history.iter().filter(|s| s.to.is_some()).count();
    let mut longest = (0, NONE);
    let mut steps_left = steps;
    while pending > 0 {
        steps_left -= 1;
        if steps_left == 0 {
            return Verdict::Undecided;
        }
        let Entry {
            call, end, after, ..
        } = list.0[at];
        let completed = usize::from(history[call].to.is_some());
        if end.is_some() {
            let next = model.step(&state, &history[call].call);
            placed.set(call, true);
            match next.filter(|next| seen.insert((placed.clone(), next.clone()))) {
                Some(next) => {
                    stack.push((at, std::mem::replace(&mut state, next)));
                    list.lift(at);
                    pending -= completed;
                    at = list.first();
                }
                None => {
                    placed.set(call, false);
                    at = after;
                }
            }
            continue;
        }
        if stack.len() >= longest.0 || longest.1 == NONE {
            longest = (stack.len(), call);
        }
        // Reached the response of a call that is not linearized. No later call can precede it, so backtrack.
        let Some((invocation, before)) = stack.pop() else {
            return Verdict::NotLinearizable {
                placed: longest.0,
                stuck: longest.1,
            };
        };
        state = before;
        let call = list.0[invocation].call;
        placed.set(call, false);
        pending += usize::from(history[call].to.is_some());
        list.unlift(invocation);
        at = list.0[invocation].after;
    }
    Verdict::Linearizable
}
