//! Fair sharing within one priority: capacity is split equally between namespaces, then between their jobs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prism_state::{Job, State};
use prism_types::{JobId, Name, Resources};

use crate::pool::{CandidateNode, Pool};
use crate::share::JobAllocation;

/// The lanes that a job holds, and those that are fair.
pub(crate) struct FairShare {
    pub lanes: u32,
    pub fair: u32,
    /// The share rounded down, which takes nothing from any other job's share.
    pub guaranteed: u32,
}

/// The part of each job. Only nodes that it can run on count.
pub(crate) fn parts(
    state: &State,
    pool: &Pool<'_>,
    class: &[JobAllocation<'_>],
) -> BTreeMap<JobId, FairShare> {
    let mut jobs: BTreeMap<&Name, u32> = BTreeMap::new();
    for share in class {
        *jobs.entry(&share.job.spec().namespace).or_default() += 1;
    }
    let namespaces = u32::try_from(jobs.len()).unwrap_or(u32::MAX);
    let rooms = rooms(state, pool, class);
    let part = |share: &JobAllocation<'_>| {
        let need = share.need();
        let on = |(slot, room): (&CandidateNode<'_>, &Resources)| {
            let lanes = need.resources.times_in(room, 100_000);
            (lanes > 0
                && need
                    .infeasible_reason(slot.node, Some(&slot.view))
                    .is_none())
            .then_some(lanes)
        };
        let usable = pool.slots.iter().zip(&rooms).filter_map(on);
        let usable = usable.fold(0, u32::saturating_add);
        let among = namespaces.saturating_mul(jobs[&share.job.spec().namespace]);
        let (lanes, fair) = (share.lanes, usable.div_ceil(among).max(1));
        (
            share.job.id(),
            FairShare {
                lanes,
                fair,
                guaranteed: usable / among,
            },
        )
    };
    class.iter().map(part).collect()
}

/// On each node, the room that is free or held by jobs that are not more urgent.
fn rooms(state: &State, pool: &Pool<'_>, class: &[JobAllocation<'_>]) -> Vec<Resources> {
    let priority = class.first().map_or(i32::MIN, |s| pool.urgency.of(s.job));
    pool.slots
        .iter()
        .map(|slot| room_without(state, slot, |job| pool.urgency.of(job) <= priority))
        .collect()
}

/// The free capacity of a node once the tasks of the selected jobs have finished.
pub(crate) fn room_without(
    state: &State,
    slot: &CandidateNode<'_>,
    selects: impl Fn(&Job) -> bool,
) -> Resources {
    let jobs = slot.node.lanes().keys().filter_map(|id| state.job(*id));
    jobs.filter(|job| selects(job))
        .fold(slot.free, |room, job| {
            room.plus(&job.granted_on(slot.node.record().no), 1)
        })
}

/// The larger of the CPU share and the memory share, as a fixed-point number.
pub(crate) fn dominant_share(held: &Resources, all: &Resources) -> u128 {
    let part = |held: u64, all: u64| (u128::from(held) << 32) / u128::from(all.max(1));
    part(held.cpu.0.into(), all.cpu.0.into()).max(part(held.memory.0, all.memory.0))
}

/// A namespace in the round.
struct NamespaceShare {
    held: Resources,
    rested: u64,
    /// Its jobs that have not had their turn, by their place in the class.
    jobs: VecDeque<usize>,
}

/// Who goes next: a job of the namespace that holds least, with what the round has given it.
pub(crate) struct FairQueue {
    all: Resources,
    teams: Vec<NamespaceShare>,
    waiting: BTreeSet<(u128, u64, usize)>,
    current: Option<usize>,
}

impl FairQueue {
    pub fn new(state: &State, pool: &Pool<'_>, class: &[JobAllocation<'_>]) -> Self {
        // Whoever has least goes first; of those without anything who has been so for longest. Of equals
        // the oldest, because the class is in that order and the sort is stable.
        let mut order: Vec<usize> = (0..class.len()).collect();
        order.sort_by_key(|n| match class[*n].lanes {
            0 => (
                0,
                !class[*n].job.spec().attached.placement.preempt,
                class[*n].job.stats().ticket(),
            ),
            lanes => (lanes, false, 0),
        });
        let (mut teams, mut numbers) = (Vec::new(), BTreeMap::new());
        for n in order {
            let namespace = &class[n].job.spec().namespace;
            let team = *numbers.entry(namespace).or_insert_with(|| {
                teams.push(NamespaceShare {
                    held: state.usage(namespace).resources,
                    rested: state.last_release_turn(namespace),
                    jobs: VecDeque::new(),
                });
                teams.len() - 1
            });
            teams[team].jobs.push_back(n);
        }
        let capacities = pool.slots.iter().map(|slot| &slot.node.record().capacity);
        let mut turns = Self {
            all: capacities.fold(Resources::default(), |all, one| all.plus(one, 1)),
            teams,
            waiting: BTreeSet::new(),
            current: None,
        };
        (0..turns.teams.len()).for_each(|team| turns.line_up(team));
        turns
    }

    /// Counts lanes that the last job got or claimed against its namespace.
    pub fn charge(&mut self, each: &Resources, lanes: u32) {
        if let Some(team) = self.current.map(|team| &mut self.teams[team]) {
            team.held = team.held.plus(each, lanes);
        }
    }

    fn line_up(&mut self, n: usize) {
        let team = &self.teams[n];
        if !team.jobs.is_empty() {
            self.waiting
                .insert((dominant_share(&team.held, &self.all), team.rested, n));
        }
    }
}

impl Iterator for FairQueue {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        if let Some(team) = self.current.take() {
            self.line_up(team);
        }
        let (.., team) = self.waiting.pop_first()?;
        self.current = Some(team);
        self.teams[team].jobs.pop_front()
    }
}
