//! One job's remaining demand and allocations during a scheduling round.

use std::collections::BTreeMap;

use prism_state::{Job, Placement, State};
use prism_types::Resources;

use crate::pool::{PlacementNeeds, Pool};
use crate::quota::Quotas;

pub(crate) struct JobAllocation<'a> {
    pub job: &'a Job,
    need: PlacementNeeds<'a>,
    quotas: &'a Quotas<'a>,
    ready: Box<dyn Iterator<Item = u32> + 'a>,
    /// Tasks that were passed over on a node because they failed or had their first run there.
    aside: Vec<u32>,
    /// Whether those may go there again.
    again: bool,
    /// Ready tasks not yet given away.
    pub left: u32,
    /// Tasks that wait on nodes, for which there is no lane yet.
    stranded: u32,
    /// Lanes that are kept free for such tasks until they are back.
    pub reserved: u32,
    /// Tasks it may run at once, this round's included.
    pub lanes: u32,
    /// Lanes (in all) and tasks by slot.
    given: BTreeMap<usize, (u32, Vec<u32>)>,
}

impl<'a> JobAllocation<'a> {
    pub fn new(state: &'a State, job: &'a Job, quotas: &'a Quotas<'a>, stranded: u32) -> Self {
        Self {
            job,
            need: PlacementNeeds::of(state, job),
            quotas,
            ready: startable(job),
            aside: Vec::new(),
            again: false,
            left: job.startable_len(),
            stranded,
            reserved: 0,
            lanes: job.lanes_total(),
            given: BTreeMap::new(),
        }
    }

    pub fn need(&self) -> PlacementNeeds<'a> {
        self.need
    }

    pub fn resources(&self) -> &'a Resources {
        self.job.each()
    }

    /// How many more lanes it could use.
    pub fn wants(&self) -> u32 {
        let spec = self.job.spec();
        if self.quotas.kept_for(self.job).is_some()
            || self.quotas.is_kept_for_instance(&spec.namespace)
        {
            return 0;
        }
        self.quotas.lanes(
            &spec.namespace,
            self.resources(),
            self.wants_without_quota(),
        )
    }

    pub fn wants_without_quota(&self) -> u32 {
        let all = self.job.spec().concurrency.unwrap_or(u32::MAX);
        all.saturating_sub(self.lanes)
            .min(self.left.saturating_add(self.stranded))
    }

    fn lanes_on(&self, pool: &Pool<'_>, slot: usize) -> u32 {
        match self.given.get(&slot) {
            Some((lanes, _)) => *lanes,
            None => self.job.lanes_on(pool.slots[slot].node.record().no),
        }
    }

    /// Tasks of it on a slot, this round's included.
    fn placed_on(&self, pool: &Pool<'_>, slot: usize) -> u32 {
        let given = self.given.get(&slot).map_or(0, |(_, tasks)| tasks.len());
        let before = self.job.placed_on(pool.slots[slot].node.record().no);
        before.saturating_add(u32::try_from(given).unwrap_or(u32::MAX))
    }

    /// Gives it up to `offered` more lanes on a slot, with a task for each that has none yet. When the queue has run out, the room is kept for
    /// tasks that wait elsewhere.
    pub fn widen(&mut self, pool: &mut Pool<'_>, slot: usize, offered: u32) -> u32 {
        let now = self.lanes_on(pool, slot);
        let placed = self.placed_on(pool, slot);
        let wanted = (now + offered).saturating_sub(placed);
        let tasks = self.give(pool, slot, wanted);
        // A lane without a task is refused, so never ask for one.
        let lanes = offered.min((placed + tasks).saturating_sub(now));
        self.stranded = self.stranded.saturating_sub(lanes.saturating_sub(tasks));
        let reserved = match self.left {
            0 => (offered - lanes).min(self.stranded),
            _ => 0,
        };
        self.stranded -= reserved;
        self.reserved += reserved;
        let resources = *self.resources();
        let target = &mut pool.slots[slot];
        target.allocate(&self.need, lanes + reserved);
        target.lanes += lanes;
        self.lanes += lanes + reserved;
        let namespace = &self.job.spec().namespace;
        self.quotas.take(namespace, &resources, lanes + reserved);
        let entry = self.given.entry(slot).or_insert((now, Vec::new()));
        entry.0 = now + lanes;
        tasks
    }

    /// Whether tasks are left that failed on the nodes that had room.
    pub fn has_aside(&self) -> bool {
        !self.aside.is_empty()
    }

    /// Lets them go to the same nodes again.
    pub fn take_back_aside(&mut self) {
        let aside = std::mem::take(&mut self.aside);
        let rest = std::mem::replace(&mut self.ready, Box::new(std::iter::empty()));
        self.again = true;
        self.ready = Box::new(aside.into_iter().chain(rest));
    }

    /// Gives it up to `most` tasks on a slot; how many there were.
    pub fn give(&mut self, pool: &mut Pool<'_>, slot: usize, most: u32) -> u32 {
        if most == 0 {
            return 0;
        }
        let lanes = self.lanes_on(pool, slot);
        let (_, tasks) = self.given.entry(slot).or_insert((lanes, Vec::new()));
        let before = tasks.len();
        let (job, node, again) = (self.job, pool.slots[slot].node.record(), self.again);
        let avoids = |index: &u32| {
            !again && job.seen().failed_on(*index, node.no) || job.first_ran_on(*index, node)
        };
        let elsewhere = self.aside.extract_if(.., |index| !avoids(index));
        tasks.extend(elsewhere.take(most as usize));
        while tasks.len() - before < most as usize {
            match self.ready.next() {
                Some(index) if avoids(&index) => self.aside.push(index),
                Some(index) => tasks.push(index),
                None => break,
            }
        }
        let given = u32::try_from(tasks.len() - before).unwrap_or(u32::MAX);
        self.left = self.left.saturating_sub(given);
        pool.slots[slot].tasks += given;
        given
    }

    /// Slots on which it has lanes, with their number.
    pub fn slots(&self, pool: &Pool<'_>) -> Vec<(usize, u32)> {
        let before = self.job.lanes().keys();
        let before = before.filter_map(|no| pool.slot_of(*no));
        let mut slots: Vec<usize> = before.chain(self.given.keys().copied()).collect();
        slots.sort_unstable();
        slots.dedup();
        let with_lanes = slots.into_iter().map(|s| (s, self.lanes_on(pool, s)));
        with_lanes.filter(|(_, lanes)| *lanes > 0).collect()
    }

    /// Its tasks on a slot that can not run at once.
    pub fn waiting_on(&self, pool: &Pool<'_>, slot: usize) -> u32 {
        self.placed_on(pool, slot)
            .saturating_sub(self.lanes_on(pool, slot))
    }

    pub fn into_placements(self, pool: &Pool<'_>) -> impl Iterator<Item = Placement> {
        let job = self.job;
        let given = self.given.into_iter().map(move |(slot, (lanes, tasks))| {
            let node = pool.slots[slot].node.record();
            let widened = lanes > job.lanes_on(node.no);
            let placement = Placement {
                job: job.id(),
                node: node.id,
                lanes,
                tasks,
            };
            (placement, widened)
        });
        given
            .filter(|(p, widened)| *widened || !p.tasks.is_empty())
            .map(|(p, _)| p)
    }
}

/// The tasks to place, in order. A verified job finishes the tasks that it has begun before it begins others.
fn startable(job: &Job) -> Box<dyn Iterator<Item = u32> + '_> {
    let ready = job.ready().flatten();
    if !job.spec().attached.verify {
        return Box::new(ready);
    }
    let first = ready.filter(|index| job.first_run(*index).is_none());
    let second = job.second_runs().map(|(index, _)| index);
    Box::new(second.chain(first.take(job.first_runs_startable() as usize)))
}
