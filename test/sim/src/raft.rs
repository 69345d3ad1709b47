//! A compact Raft implementation for the simulation: pre-vote, log matching, majority commit,
//! snapshots, learners, single-server membership changes and leadership transfer. It does no I/O:
//! it takes messages and the time, and queues its sends and disk writes in `out`.
//!
//! Follows Ongaro, "Consensus: bridging theory and practice" (2014), chapters 3, 4, 6 and 9.6.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::bugs::Bug;
use crate::disk::{Image, Op, Pending};
use crate::log::{Config, Entry, Payload, ServerId, Snapshot};
pub use crate::message::Msg;
use crate::rng::Rng;
use crate::sim::Sim;

/// Interval between heartbeats, in milliseconds.
const HEARTBEAT_MS: u64 = 200;
/// A leader steps down after this many milliseconds without responses from a majority.
const QUORUM_TIMEOUT_MS: u64 = 2_000;
/// Maximum number of entries per message.
const APPEND_ENTRIES_MAX: usize = 16;
/// An unacknowledged snapshot is resent after this many milliseconds.
const SNAPSHOT_RETRY_MS: u64 = 500;

/// An effect for the host to perform.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Send a message immediately.
    Send(ServerId, Msg),
    /// Write to disk, then send the attached messages.
    Write(Pending),
    /// This server became the leader.
    Elected,
    /// This server is no longer the leader.
    Deposed,
    /// Replace the state machine with this snapshot.
    Installed(Arc<Snapshot>),
    /// A committed entry was overwritten, which violates Raft's safety.
    Violation(String),
}

/// A server's Raft role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Collects pre-votes.
    PreCandidate,
    /// Collects votes.
    Candidate,
    /// Replicates its log to the others.
    Leader,
}

#[derive(Clone, Debug)]
struct Peer {
    next: u64,
    matched: u64,
    last_contact: u64,
    probe: u64,
    sent_snapshot: u64,
}

/// The Raft state of one server.
#[derive(Clone, Debug)]
pub struct Raft {
    /// This server's ID.
    pub id: ServerId,
    /// The current term.
    pub term: u64,
    voted_for: Option<ServerId>,
    /// The latest snapshot.
    pub snapshot: Option<Arc<Snapshot>>,
    entries: Vec<Entry>,
    /// The latest membership, which may be uncommitted.
    pub config: Config,
    config_index: u64,
    /// The commit index.
    pub commit: u64,
    durable: u64,
    /// The current role.
    pub role: Role,
    /// The current leader, if known.
    pub leader: Option<ServerId>,
    deadline: u64,
    election: (u64, u64),
    last_contact: u64,
    votes: BTreeSet<ServerId>,
    peers: BTreeMap<ServerId, Peer>,
    probe: u64,
    term_start: u64,
    last_heartbeat: u64,
    /// Effects that the host has yet to perform.
    pub out: Vec<Effect>,
    bug: Option<Bug>,
}

impl Raft {
    /// Recovers a follower from the durable contents of its disk.
    pub fn start(id: ServerId, image: &Image, sim: &mut Sim) -> Self {
        let (now, bug, election) = (sim.now, sim.bug, sim.setup.election);
        let rng = &mut sim.rng;
        let log_term = image.log.last().map_or(0, |e| e.term);
        let snapshot_term = image.snapshot.as_ref().map_or(0, |s| s.term);
        let base = image.snapshot.as_ref().map_or(0, |s| s.index);
        let term = image.vote.0.max(log_term).max(snapshot_term);
        let mut raft = Self {
            id,
            term,
            voted_for: image.vote.1.filter(|_| term == image.vote.0),
            snapshot: image.snapshot.clone(),
            entries: image.log.clone(),
            config: Config::default(),
            config_index: 0,
            commit: base,
            durable: base + image.log.len() as u64,
            role: Role::Follower,
            leader: None,
            deadline: now + rng.within(election.0, election.1),
            election,
            last_contact: 0,
            votes: BTreeSet::new(),
            peers: BTreeMap::new(),
            probe: 0,
            term_start: 0,
            last_heartbeat: 0,
            out: Vec::new(),
            bug,
        };
        raft.find_config();
        raft
    }

    fn base(&self) -> u64 {
        self.snapshot.as_ref().map_or(0, |s| s.index)
    }

    /// Index of the last entry.
    pub fn last_index(&self) -> u64 {
        self.base() + self.entries.len() as u64
    }

    /// Number of entries after the snapshot.
    pub fn log_len(&self) -> u64 {
        self.entries.len() as u64
    }

    /// The entry at an index.
    pub fn entry(&self, index: u64) -> Option<&Entry> {
        let at = index.checked_sub(self.base() + 1)?;
        self.entries.get(usize::try_from(at).ok()?)
    }

    /// The term of the entry at an index.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        match &self.snapshot {
            Some(s) if s.index == index => Some(s.term),
            None if index == 0 => Some(0),
            _ => self.entry(index).map(|e| e.term),
        }
    }

    fn find_config(&mut self) {
        let base = self.base();
        let found = self.entries.iter().enumerate().rev().find_map(|(at, e)| {
            let Payload::Config(config) = &*e.payload else {
                return None;
            };
            Some((base + 1 + at as u64, config.clone()))
        });
        let (at, config) = found.unwrap_or_else(|| {
            let from_snapshot = self.snapshot.as_ref().map(|s| s.config.clone());
            (base, from_snapshot.unwrap_or_default())
        });
        self.config_index = at;
        self.config = config;
    }

    /// The members as of an applied index.
    pub fn committed_config(&self, index: u64) -> Option<Config> {
        let base = self.base();
        let upto = usize::try_from(index.checked_sub(base)?).ok()?;
        let found = self.entries.iter().take(upto).rev().find_map(|e| {
            let Payload::Config(config) = &*e.payload else {
                return None;
            };
            Some(config.clone())
        });
        let from_snapshot = || self.snapshot.as_ref().map(|s| s.config.clone());
        Some(found.or_else(from_snapshot).unwrap_or_default())
    }

    /// Whether this server is the leader.
    pub fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    /// Whether this server is the leader and has committed an entry in its term, so that its commit index is current.
    pub fn is_ready_leader(&self) -> bool {
        self.is_leader() && self.commit >= self.term_start
    }

    fn send(&mut self, to: ServerId, msg: Msg) {
        self.out.push(Effect::Send(to, msg));
    }

    fn write(&mut self, op: Op, after: Vec<(ServerId, Msg)>, durable: Option<(u64, u64)>) {
        self.out.push(Effect::Write(Pending { op, after, durable }));
    }

    /// Sends a response once all pending writes are durable.
    fn respond(&mut self, to: ServerId, msg: Msg) {
        self.write(Op::None, vec![(to, msg)], None);
    }

    fn other_voters(&self) -> Vec<ServerId> {
        let all = self.config.voters.iter();
        all.copied().filter(|id| *id != self.id).collect()
    }

    fn is_voter(&self) -> bool {
        self.config.voters.contains(&self.id)
    }

    fn reset_election_timer(&mut self, now: u64, rng: &mut Rng) {
        self.deadline = now + rng.within(self.election.0, self.election.1);
    }

    fn become_follower(&mut self, term: u64) {
        if self.role == Role::Leader {
            self.out.push(Effect::Deposed);
            self.peers.clear();
        }
        self.role = Role::Follower;
        if term > self.term {
            self.term = term;
            self.voted_for = None;
            self.leader = None;
            self.write(Op::Vote(term, None), Vec::new(), None);
        }
    }

    /// Handles the heartbeat, quorum and election timers.
    pub fn tick(&mut self, now: u64, rng: &mut Rng) {
        if self.is_leader() {
            let recent = |p: &&ServerId| {
                **p == self.id
                    || self
                        .peers
                        .get(p)
                        .is_some_and(|p| now.saturating_sub(p.last_contact) < QUORUM_TIMEOUT_MS)
            };
            let live = self.config.voters.iter().filter(recent).count();
            if live < self.config.quorum() {
                self.leader = None;
                self.become_follower(self.term);
                return self.reset_election_timer(now, rng);
            }
            if now >= self.last_heartbeat + HEARTBEAT_MS {
                self.last_heartbeat = now;
                self.probe += 1;
                self.replicate(now, true);
            }
        } else if self.is_voter() && now >= self.deadline {
            self.reset_election_timer(now, rng);
            self.role = Role::PreCandidate;
            self.leader = None;
            self.votes = BTreeSet::from([self.id]);
            if self.votes.len() >= self.config.quorum() {
                return self.start_election(false);
            }
            self.request_votes(self.term + 1, true, false);
        }
    }

    fn request_votes(&mut self, term: u64, pre: bool, is_transfer: bool) {
        let last = self.last_index();
        let last = (last, self.term_at(last).unwrap_or(0));
        let msg = Msg::Vote {
            term,
            pre,
            is_transfer,
            last,
        };
        let all: Vec<_> = self
            .other_voters()
            .into_iter()
            .map(|p| (p, msg.clone()))
            .collect();
        match pre {
            true => self
                .out
                .extend(all.into_iter().map(|(p, m)| Effect::Send(p, m))),
            false => {
                // Like any other vote, the candidate's own counts only once it is durable.
                let own = Msg::Voted {
                    term,
                    pre: false,
                    granted: true,
                };
                let after = all.into_iter().chain([(self.id, own)]).collect();
                self.write(Op::Vote(term, Some(self.id)), after, None);
            }
        }
    }

    fn start_election(&mut self, is_transfer: bool) {
        self.term += 1;
        self.voted_for = Some(self.id);
        self.role = Role::Candidate;
        self.leader = None;
        self.votes.clear();
        self.request_votes(self.term, false, is_transfer);
    }

    /// Handles a message from another server.
    pub fn on_message(&mut self, from: ServerId, msg: Msg, now: u64, rng: &mut Rng) {
        match msg {
            Msg::Vote {
                term,
                pre,
                is_transfer,
                last: last_index,
            } => self.on_vote(from, (term, pre, is_transfer, last_index), now, rng),
            Msg::Voted { term, pre, granted } => self.on_voted(from, term, pre, granted, now),
            Msg::Append {
                term,
                prev,
                entries,
                commit,
                probe,
            } => {
                if self.accept_leader(from, term, probe, now, rng) {
                    self.on_append(from, prev, entries, commit, probe);
                }
            }
            Msg::Appended {
                term,
                ok,
                upto,
                probe,
            } => self.on_appended(from, (term, ok, upto, probe), now),
            Msg::Install {
                term,
                snapshot,
                probe,
            } => {
                if self.accept_leader(from, term, probe, now, rng) {
                    self.on_install(from, snapshot, probe);
                }
            }
            Msg::TimeoutNow { term } => {
                if term == self.term && self.is_voter() && !self.is_leader() {
                    self.reset_election_timer(now, rng);
                    self.start_election(true);
                }
            }
        }
    }

    fn on_vote(
        &mut self,
        from: ServerId,
        (term, pre, is_transfer, (index, last_term)): (u64, bool, bool, (u64, u64)),
        now: u64,
        rng: &mut Rng,
    ) {
        let has_leader =
            self.is_leader() || self.leader.is_some() && now < self.last_contact + self.election.0;
        if has_leader && !is_transfer {
            return;
        }
        let last = self.last_index();
        let own_last_entry = (self.term_at(last).unwrap_or(0), last);
        let up_to_date = (last_term, index) >= own_last_entry;
        if pre {
            let granted = up_to_date && term > self.term;
            let term = if granted { term } else { self.term };
            return self.send(from, Msg::Voted { term, pre, granted });
        }
        if term > self.term {
            self.become_follower(term);
        }
        let can_vote = self.voted_for.is_none() || self.voted_for == Some(from);
        let granted = term == self.term && can_vote && up_to_date && self.role == Role::Follower;
        let response = Msg::Voted {
            term: self.term,
            pre,
            granted,
        };
        if granted {
            self.voted_for = Some(from);
            self.reset_election_timer(now, rng);
            self.write(Op::Vote(term, Some(from)), vec![(from, response)], None);
        } else {
            self.respond(from, response);
        }
    }

    fn on_voted(&mut self, from: ServerId, term: u64, pre: bool, granted: bool, now: u64) {
        if !granted {
            if term > self.term {
                self.become_follower(term);
            }
            return;
        }
        let (pre_candidate, candidate) = (
            self.role == Role::PreCandidate,
            self.role == Role::Candidate,
        );
        let is_current_election = match pre {
            true => pre_candidate && term == self.term + 1,
            false => candidate && term == self.term,
        };
        if !is_current_election || !self.config.voters.contains(&from) {
            return;
        }
        self.votes.insert(from);
        if self.votes.len() < self.config.quorum() {
            return;
        }
        match pre {
            true => self.start_election(false),
            false => self.become_leader(now),
        }
    }

    fn become_leader(&mut self, now: u64) {
        self.role = Role::Leader;
        self.leader = Some(self.id);
        self.peers.clear();
        self.add_peers(now);
        self.out.push(Effect::Elected);
        self.append(Payload::Blank, now);
        self.term_start = self.last_index();
        self.last_heartbeat = now;
    }

    fn add_peers(&mut self, now: u64) {
        let all: BTreeSet<ServerId> = {
            let config = &self.config;
            config.voters.union(&config.learners).copied().collect()
        };
        self.peers.retain(|id, _| all.contains(id));
        let next = self.last_index() + 1;
        for id in all.into_iter().filter(|id| *id != self.id) {
            self.peers.entry(id).or_insert(Peer {
                next,
                matched: 0,
                last_contact: now,
                probe: 0,
                sent_snapshot: 0,
            });
        }
    }

    /// Appends an entry as the leader and returns its index.
    pub fn append(&mut self, payload: Payload, now: u64) -> u64 {
        let entry = Entry::new(self.term, payload);
        let config = match &*entry.payload {
            Payload::Config(config) => Some(config.clone()),
            _ => None,
        };
        self.entries.push(entry.clone());
        let index = self.last_index();
        let durable = Some((self.term, index));
        self.write(Op::Append(index, vec![entry]), Vec::new(), durable);
        if let Some(config) = config {
            self.config = config;
            self.config_index = index;
            self.add_peers(now);
        }
        self.replicate(now, false);
        index
    }

    /// Proposes a new membership unless another change is pending. Returns whether it was proposed.
    pub fn change_membership(&mut self, config: Config, now: u64) -> bool {
        let allowed = self.is_ready_leader() && self.commit >= self.config_index;
        if allowed {
            self.append(Payload::Config(config), now);
        }
        allowed
    }

    /// Whether a member is at most two entries behind.
    pub fn has_caught_up(&self, id: ServerId) -> bool {
        let peer = self.peers.get(&id);
        peer.is_some_and(|p| p.matched + 2 >= self.last_index())
    }

    /// Transfers leadership to a voter that has the whole log, if there is one.
    pub fn transfer(&mut self) {
        let last = self.last_index();
        let ready = |id: &ServerId| self.peers.get(id).is_some_and(|p| p.matched == last);
        let to = self.other_voters().into_iter().find(ready);
        if let Some(to) = to.filter(|_| self.is_leader()) {
            self.send(to, Msg::TimeoutNow { term: self.term });
        }
    }

    fn replicate(&mut self, now: u64, is_heartbeat: bool) {
        let ids: Vec<ServerId> = self.peers.keys().copied().collect();
        for id in ids {
            self.replicate_to(id, now, is_heartbeat);
        }
    }

    fn replicate_to(&mut self, id: ServerId, now: u64, is_heartbeat: bool) {
        let (base, last, term, probe) = (self.base(), self.last_index(), self.term, self.probe);
        let commit = self.commit;
        let Some(peer) = self.peers.get_mut(&id) else {
            return;
        };
        if peer.next <= base {
            if now >= peer.sent_snapshot + SNAPSHOT_RETRY_MS
                && let Some(snapshot) = self.snapshot.clone()
            {
                peer.sent_snapshot = now;
                let install = Msg::Install {
                    term,
                    snapshot,
                    probe,
                };
                self.send(id, install);
            }
            return;
        }
        if peer.next > last && !is_heartbeat {
            return;
        }
        let prev = peer.next - 1;
        let from = usize::try_from(prev - base).unwrap_or(usize::MAX);
        let entries: Vec<Entry> = self.entries[from.min(self.entries.len())..]
            .iter()
            .take(APPEND_ENTRIES_MAX)
            .cloned()
            .collect();
        peer.next += entries.len() as u64;
        let prev = (prev, self.term_at(prev).unwrap_or(0));
        let append = Msg::Append {
            term,
            prev,
            entries,
            commit,
            probe,
        };
        self.send(id, append);
    }

    /// Follows the sender and returns `true`, or rejects the message if its term is stale.
    fn accept_leader(
        &mut self,
        from: ServerId,
        term: u64,
        probe: u64,
        now: u64,
        rng: &mut Rng,
    ) -> bool {
        if term < self.term {
            let response = Msg::Appended {
                term: self.term,
                ok: false,
                upto: 0,
                probe,
            };
            self.respond(from, response);
            return false;
        }
        self.become_follower(term);
        self.leader = Some(from);
        self.last_contact = now;
        self.reset_election_timer(now, rng);
        true
    }

    fn on_append(
        &mut self,
        from: ServerId,
        (mut prev, prev_term): (u64, u64),
        mut entries: Vec<Entry>,
        commit: u64,
        probe: u64,
    ) {
        let base = self.base();
        let end = prev + entries.len() as u64;
        if prev < base {
            let skip = usize::try_from(base - prev).unwrap_or(usize::MAX);
            entries.drain(..skip.min(entries.len()));
            prev = base;
        } else if self.term_at(prev) != Some(prev_term) {
            let skips_check = self.bug == Some(Bug::LogNotMatched) && prev <= self.last_index();
            if !skips_check {
                let upto = self.last_index().min(prev.saturating_sub(1));
                let term = self.term;
                let rejection = Msg::Appended {
                    term,
                    ok: false,
                    upto,
                    probe,
                };
                return self.respond(from, rejection);
            }
        }
        let upto = end.max(base);
        let mut at = prev;
        let mut new_entries: &[Entry] = &entries;
        while let [first, rest @ ..] = new_entries
            && self.term_at(at + 1) == Some(first.term)
        {
            at += 1;
            new_entries = rest;
        }
        let ack = Msg::Appended {
            term: self.term,
            ok: true,
            upto,
            probe,
        };
        if new_entries.is_empty() {
            self.respond(from, ack);
        } else {
            self.replace(at + 1, new_entries, (from, ack));
        }
        self.commit = self.commit.max(commit.min(upto));
    }

    /// Overwrites the log from index `from`, and sends the response once that is durable.
    fn replace(&mut self, from: u64, new_entries: &[Entry], response: (ServerId, Msg)) {
        if from <= self.commit {
            let commit = self.commit;
            let message = format!("entry {from} is replaced, and {commit} entries are committed");
            self.out.push(Effect::Violation(message));
        }
        let keep = usize::try_from(from - self.base() - 1).unwrap_or(usize::MAX);
        self.entries.truncate(keep);
        self.durable = self.durable.min(from - 1);
        self.entries.extend(new_entries.iter().cloned());
        let last = self.last_index();
        let durable = self.term_at(last).map(|term| (term, last));
        self.write(
            Op::Append(from, new_entries.to_vec()),
            vec![response],
            durable,
        );
        self.find_config();
    }

    fn on_install(&mut self, from: ServerId, snapshot: Arc<Snapshot>, probe: u64) {
        let ack = Msg::Appended {
            term: self.term,
            ok: true,
            upto: snapshot.index.max(self.commit),
            probe,
        };
        if snapshot.index <= self.commit {
            return self.respond(from, ack);
        }
        match self.term_at(snapshot.index) == Some(snapshot.term) {
            true => {
                let upto = usize::try_from(snapshot.index - self.base()).unwrap_or(0);
                self.entries.drain(..upto.min(self.entries.len()));
            }
            false => self.entries.clear(),
        }
        self.snapshot = Some(Arc::clone(&snapshot));
        self.commit = snapshot.index;
        self.find_config();
        self.out.push(Effect::Installed(Arc::clone(&snapshot)));
        let durable = Some((snapshot.term, snapshot.index));
        self.write(Op::Snapshot(snapshot), vec![(from, ack)], durable);
    }

    /// Stores a local snapshot and drops the log entries that it covers.
    pub fn compact(&mut self, snapshot: Snapshot) {
        let upto = usize::try_from(snapshot.index - self.base()).unwrap_or(0);
        self.entries.drain(..upto.min(self.entries.len()));
        let snapshot = Arc::new(snapshot);
        self.snapshot = Some(Arc::clone(&snapshot));
        self.write(Op::Snapshot(snapshot), Vec::new(), None);
    }

    /// Records that the log is durable up to the given entry.
    pub fn on_durable(&mut self, (term, index): (u64, u64), now: u64) {
        if self.term_at(index) == Some(term) {
            self.durable = self.durable.max(index);
        }
        if self.is_leader() {
            self.advance_commit();
            self.replicate(now, false);
        }
    }

    fn on_appended(
        &mut self,
        from: ServerId,
        (term, ok, upto, probe): (u64, bool, u64, u64),
        now: u64,
    ) {
        if term > self.term {
            return self.become_follower(term);
        }
        if !self.is_leader() || term < self.term {
            return;
        }
        let Some(peer) = self.peers.get_mut(&from) else {
            return;
        };
        peer.last_contact = now;
        peer.probe = peer.probe.max(probe);
        if ok {
            peer.matched = peer.matched.max(upto);
            peer.next = peer.next.max(peer.matched + 1);
            self.advance_commit();
        } else {
            peer.next = (upto + 1).max(peer.matched + 1);
        }
        self.replicate_to(from, now, false);
    }

    /// The highest number that a majority of the voters has reached.
    fn majority(&self, own: u64, of: impl Fn(&Peer) -> u64) -> u64 {
        let reached = |id: &ServerId| match *id == self.id {
            true => own,
            false => self.peers.get(id).map_or(0, &of),
        };
        let mut all: Vec<u64> = self.config.voters.iter().map(reached).collect();
        all.sort_unstable();
        let at = all.len().saturating_sub(self.config.quorum());
        all.get(at).copied().unwrap_or(0)
    }

    fn advance_commit(&mut self) {
        let upto = self.majority(self.durable, |p| p.matched);
        if upto > self.commit && self.term_at(upto) == Some(self.term) {
            self.commit = upto;
        }
        if self.commit >= self.config_index && !self.is_voter() {
            self.leader = None;
            self.become_follower(self.term);
        }
    }

    /// Sends a heartbeat to confirm leadership. It is confirmed once [`Raft::confirmed_probe`] reaches the returned number.
    pub fn probe(&mut self, now: u64) -> u64 {
        self.probe += 1;
        self.last_heartbeat = now;
        self.replicate(now, true);
        self.probe
    }

    /// The number of the latest heartbeat that a majority has acknowledged.
    pub fn confirmed_probe(&self) -> u64 {
        self.majority(self.probe, |p| p.probe)
    }
}
