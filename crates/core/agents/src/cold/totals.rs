//! Reads the totals of cold agents.

use std::collections::BTreeMap;

use prism_types::Name;
use serde::de::DeserializeOwned;

use super::{ColdPart, key};
use crate::{AgentState, Digest};

impl ColdPart {
    /// The number of agents in the states that pass `includes`.
    pub fn count(&self, includes: impl Fn(AgentState) -> bool) -> usize {
        let load = || Some(BTreeMap::from_iter(self.state_totals(key::STATES)));
        let all = self.states.get_or_load(&(), load).into_iter().flatten();
        all.filter(|it| includes(*it.0)).map(|it| it.1).sum()
    }

    /// Like [`Self::count`], for one namespace.
    pub fn count_in(&self, namespace: &Name, includes: impl Fn(AgentState) -> bool) -> usize {
        let prefix = format!("{}{namespace}/", key::NAMESPACES);
        let all = self.state_totals(&prefix);
        all.filter(|it| includes(it.0)).map(|it| it.1).sum()
    }

    /// The number of agents in each namespace that has any.
    pub fn namespace_counts(&self) -> impl Iterator<Item = (&Name, &usize)> {
        let load = || {
            let mut counts = BTreeMap::<Name, usize>::new();
            for (rest, count) in self.keys.totals(key::NAMESPACES) {
                let name = rest.split('/').next().unwrap_or_default().parse::<Name>();
                let name = self.keys.or_fault(key::NAMESPACES, name)?;
                *counts.entry(name).or_default() += count as usize;
            }
            Some(counts)
        };
        self.namespaces.get_or_load(&(), load).into_iter().flatten()
    }

    /// The size of a namespace's saved directories, which the scheduler reads in every round.
    pub fn saved_bytes(&self, namespace: &Name) -> u64 {
        if self.count(|_| true) == 0 {
            return 0;
        }
        let key = || format!("{}{namespace}", key::DIRECTORY_BYTES);
        let load = || Some(self.keys.total(&key()));
        let bytes = self.directory_bytes.get_or_load(namespace, load);
        bytes.copied().unwrap_or(0)
    }

    /// The size of the data that only a namespace's fork points keep.
    pub fn point_bytes(&self, namespace: &Name) -> u64 {
        self.keys.total(&format!("{}{namespace}", key::POINT_BYTES))
    }

    /// The number of agents that keep a program for their fork points.
    pub fn past_program_users(&self, program: &Digest) -> usize {
        self.keys.total(&format!("{}{program}", key::PAST_PROGRAMS)) as usize
    }

    /// The totals whose keys are `prefix`, optionally a digest, and a JSON object.
    pub fn json_totals<T: DeserializeOwned>(
        &self,
        prefix: String,
    ) -> impl Iterator<Item = (T, usize)> {
        self.keys.totals(&prefix).filter_map(move |(rest, count)| {
            let json = rest.trim_start_matches(|c: char| c.is_ascii_hexdigit());
            let parsed = self.keys.or_fault(&prefix, serde_json::from_str(json))?;
            Some((parsed, count as usize))
        })
    }

    fn state_totals(&self, prefix: &str) -> impl Iterator<Item = (AgentState, usize)> {
        self.keys.totals(prefix).filter_map(move |(rest, count)| {
            let state = AgentState::ALL.iter().find(|it| it.as_str() == rest);
            let state = self.keys.or_fault(prefix, state.ok_or("unknown state"))?;
            Some((*state, count as usize))
        })
    }
}
