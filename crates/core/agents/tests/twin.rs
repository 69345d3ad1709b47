//! A second table, whose idle agents cool after every command. It must behave like the first.

use std::collections::BTreeSet;
use std::fmt::Debug;

use prism_cold::ColdWrites;

use crate::world::*;

#[derive(Clone, Default)]
pub struct ColdTwin {
    pub table: AgentTable,
}

impl ColdTwin {
    /// Warms the agents that the changes touch, applies the changes, and cools every idle agent.
    pub fn apply(&mut self, changes: &[AgentChange]) {
        let mut writes = ColdWrites::default();
        for id in BTreeSet::from_iter(changes.iter().filter_map(|it| it.key()?.agent())) {
            if let Some(cold) = self.table.cold_agent(id).cloned() {
                writes.remove(cold.entry());
                self.table.admit(&cold);
            }
        }
        for change in changes {
            self.table.apply(change);
        }
        for (_, id) in Vec::from_iter(self.table.idle()) {
            let cold = self.table.to_cold(id).expect("an idle agent");
            writes.add(cold.entry());
            self.table.evict(&cold);
        }
        let writes = writes.finish(|key| self.table.cold_keys().total(key));
        let keys = self.table.cold_keys_mut();
        for (key, value) in writes {
            keys.write(&key, value.as_deref());
        }
    }

    /// Runs a command on this table alone. Returns the number of agents that it warmed.
    #[track_caller]
    pub fn run(&mut self, command: &C, now: TimeMs) -> usize {
        let changes = decide(&self.table, command, now).expect("accepted").changes;
        let mut agents = BTreeSet::from_iter(changes.iter().filter_map(|it| it.key()?.agent()));
        agents.retain(|id| self.table.cold_agent(*id).is_some());
        self.apply(&changes);
        agents.len()
    }

    /// Checks the invariants, and that every query has the same result as on `resident`.
    pub fn verify(&self, resident: &AgentTable) {
        assert_eq!(self.table.check(), Ok(()));
        assert_eq!(self.table.check_cold(), Ok(()));
        let tables = TablePair(resident, &self.table);
        tables.compare_totals();
        tables.compare_lists();
        for record in resident.records() {
            assert_eq!(self.table.record(&record.key()), Some(record));
        }
        for agent in resident.resident() {
            tables.compare_agent(agent);
        }
    }
}

struct TablePair<'a>(&'a AgentTable, &'a AgentTable);

impl<'a> TablePair<'a> {
    #[track_caller]
    fn same<T: Debug + PartialEq>(&self, query: impl Fn(&'a AgentTable) -> T) {
        assert_eq!(query(self.0), query(self.1));
    }

    fn compare_totals(&self) {
        let namespace = &namespace();
        self.same(|t| (t.is_empty(), t.agent_count(), t.next_timer()));
        self.same(|t| (t.uses_namespace(namespace), t.count_in(namespace)));
        self.same(|t| t.directory_bytes(namespace));
        self.same(|t| t.fork_point_bytes_in(namespace));
        self.same(|t| Vec::from_iter(AgentState::ALL.iter().map(|it| t.count(*it))));
        self.same(|t| ["v1", "v2", "v3"].map(|it| t.program_users(&Digest::of(it.as_bytes()))));
        self.same(|t| Vec::from_iter(t.attention().map(|it| (it.total, it.parked, it.approvals))));
        for of in self.0.types() {
            self.same(|t| (t.version_counts(of.id), t.rollout_plan(of)));
        }
    }

    fn compare_lists(&self) {
        let namespace = &namespace();
        let middle = self.0.resident().nth(self.0.agent_count() / 2);
        let (id, name) = middle.map(|it| (it.id, &it.name)).unzip();
        self.same(|t| Vec::from_iter(t.agents().rev()));
        self.same(|t| Vec::from_iter(t.agents_after(id)));
        self.same(|t| Vec::from_iter(t.agents_in(namespace, None)));
        self.same(|t| Vec::from_iter(t.agents_in(namespace, name)));
        self.same(|t| Vec::from_iter(t.finished_in(namespace)));
        self.same(|t| t.newest_halted(namespace, 5));
        self.same(|t| Vec::from_iter(t.approvals().chain(t.job_steps())));
        self.same(|t| (Vec::from_iter(t.active()), Vec::from_iter(t.filling())));
        self.same(|t| Vec::from_iter(t.unarchive_candidates()));
        for order in [ScanOrder::Ascending, ScanOrder::Descending] {
            self.same(|t| Vec::from_iter(t.candidates(None, order, |_| true)));
            self.same(|t| Vec::from_iter(t.candidates(id, order, |it| it.can_continue)));
        }
        self.same(|t| {
            let mut roots = BTreeSet::from_iter(t.cold_blobs().roots(namespace));
            t.visit_blobs(|_, kind, blob| _ = roots.insert((kind, blob)));
            roots
        });
    }

    fn compare_agent(&self, agent: &AgentRecord) {
        let id = agent.id;
        self.same(|t| t.named(&agent.namespace, &agent.name));
        self.same(|t| Vec::from_iter(t.children(id)));
        self.same(|t| Vec::from_iter(t.family_members(agent.family())));
        self.same(|t| Vec::from_iter(t.steps(id).chain(t.open_steps(id))));
        self.same(|t| Vec::from_iter(t.stashes(id)));
        self.same(|t| Vec::from_iter(t.messages(id).chain(t.turn_message(id))));
        self.same(|t| Vec::from_iter(t.turns(id)));
        self.same(|t| Vec::from_iter(t.turn_archives(id)));
        self.same(|t| (t.next_archive(id), t.awaits_turn(id, agent.sequence)));
    }
}
