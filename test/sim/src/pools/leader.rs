//! The leader: real rounds over one store, and a model of the service that calls providers.

use std::collections::BTreeMap;

use prism_control::steps::{RoundConfig, RoundHost, RoundRunner, RoundStage, first_commands};
use prism_controllers::{ProviderCall, ProviderSchedule};
use prism_scheduler::NodeView;
use prism_state::{Change, Changes, Command, PoolCommand, Proposal, State, encode_batch};
use prism_types::{Id, Millis, NodeId, Rejection, TimeMs, TokenId};

use super::cloud::{CloudRequest, TOKEN_HASH};
use super::{Event, FAULTS_END, PoolBug, PoolSim, SECOND};
use crate::invariants::CheckResult;

pub(super) struct Leader {
    pub state: State,
    runner: RoundRunner,
    schedule: ProviderSchedule,
    /// The service's proposals, which are lost in a crash. Each ends or starts its call.
    proposals: Vec<(ProviderCall, Command)>,
    wake_at: TimeMs,
}

struct Request(Proposal);

impl AsRef<Proposal> for Request {
    fn as_ref(&self) -> &Proposal {
        &self.0
    }
}

struct Host {
    now: TimeMs,
    views: BTreeMap<NodeId, NodeView>,
    rejection: Option<String>,
}

impl RoundHost for Host {
    type Request = Request;

    fn steady_time(&self) -> TimeMs {
        TimeMs(0)
    }

    fn id_time(&self) -> TimeMs {
        self.now
    }

    fn follow_clock(&mut self) -> Option<i64> {
        None
    }

    fn silence(&self, _: NodeId) -> Millis {
        Millis(u64::MAX)
    }

    fn refresh_views(&mut self, views: &mut BTreeMap<NodeId, NodeView>) -> bool {
        *views = std::mem::take(&mut self.views);
        false
    }

    fn can_upgrade_format(&self, _: &State) -> bool {
        true
    }

    fn propose(
        &mut self,
        state: &State,
        request: &Request,
        now: TimeMs,
    ) -> Result<Changes, Rejection> {
        prism_state::propose(state, &request.0, now)
    }

    fn apply(&mut self, state: &mut State, _: RoundStage, _: &Command, changes: &[Change]) {
        state.apply(changes);
    }

    fn rejected(&mut self, _: RoundStage, command: &Command, error: &Rejection) {
        self.rejection = Some(format!(
            "the leader's own {command:?} was rejected: {error}"
        ));
    }
}

impl PoolSim {
    pub(super) fn stored_state(&self) -> Result<State, String> {
        let mut state = State::load(&self.store).map_err(|error| error.to_string())?;
        for (key, value) in &self.store {
            if State::ACCOUNT_PREFIXES
                .iter()
                .any(|prefix| key.starts_with(prefix.as_bytes()))
            {
                state.account(key, value);
            }
        }
        Ok(state)
    }

    pub(super) fn elect(&mut self) -> CheckResult {
        let state = self.stored_state()?;
        state.check_invariants()?;
        self.inbox
            .splice(..0, first_commands(&state, Id::new(self.now.0, 1)));
        self.term += 1;
        self.resume_tasks(&state);
        self.leader = Some(Leader {
            // Events expire the leases, so the runner's lease timer is set far ahead.
            runner: RoundRunner::new(&state, RoundConfig::default(), self.now),
            state,
            schedule: ProviderSchedule::default(),
            proposals: Vec::new(),
            wake_at: TimeMs(0),
        });
        self.later(5 * SECOND, 200 * SECOND, Event::Crash);
        Ok(())
    }

    pub(super) fn crash(&mut self) {
        if self.now < FAULTS_END && self.leader.take().is_some() {
            self.count("leader changes");
            self.later(100, 20 * SECOND, Event::Elect);
        }
    }

    pub(super) fn answer(&mut self, term: u64, call: ProviderCall, command: Command) {
        if let Some(leader) = self.leader.as_mut().filter(|_| term == self.term) {
            leader.proposals.push((call, command));
        }
    }

    /// Runs a round if one is due, and then starts the provider calls that are due.
    pub(super) fn lead(&mut self) -> CheckResult {
        let Some(mut leader) = self.leader.take() else {
            return Ok(());
        };
        let has_requests = !self.inbox.is_empty() || !leader.proposals.is_empty();
        let is_due = has_requests || leader.wake_at <= self.now;
        let survives = !is_due || self.round(&mut leader)?;
        if survives && is_due {
            self.start_calls(&mut leader);
        }
        self.leader = Some(leader);
        if !survives {
            self.crash();
        }
        Ok(())
    }

    /// Returns whether the leader survived the round.
    fn round(&mut self, leader: &mut Leader) -> Result<bool, String> {
        let proposals = std::mem::take(&mut leader.proposals);
        let commands = proposals
            .iter()
            .map(|(_, command)| command)
            .chain(&self.inbox);
        let requests: Vec<_> = commands
            .map(|command| Request(command.clone().into()))
            .collect();
        let view = NodeView {
            credits: 1,
            ..NodeView::default()
        };
        let mut host = Host {
            now: self.now,
            views: leader
                .state
                .nodes()
                .map(|node| (node.record().id, view))
                .collect(),
            rejection: None,
        };
        let outcome = leader
            .runner
            .run(&mut leader.state, &mut host, &requests, self.now);
        host.rejection.map_or(Ok(()), Err)?;
        let is_write = !outcome.changes.is_empty();
        if is_write && self.fault(10, "crashes before a commit") {
            return Ok(false);
        }
        for (key, value) in encode_batch(&outcome.changes, leader.state.data_format()) {
            match value {
                Some(value) => self.store.insert(key, value),
                None => self.store.remove(&key),
            };
        }
        self.inbox.clear();
        if is_write && self.fault(10, "crashes after a commit") {
            return Ok(false);
        }
        self.deliver(&leader.state, &outcome.actions)?;
        for ((call, command), answer) in proposals.into_iter().zip(outcome.answers) {
            match command {
                Command::Pool(PoolCommand::Launch { token, .. }) if answer.is_ok() => {
                    if self.bug != Some(PoolBug::CreateBeforeCommit) {
                        self.call(call, Some(token));
                    }
                }
                _ => leader.schedule.finished(&call, self.now),
            }
        }
        Ok(true)
    }

    fn start_calls(&mut self, leader: &mut Leader) {
        let due = leader.schedule.due(&leader.state, self.now);
        for call in due.calls {
            let ProviderCall::Create { pool, machine } = call.clone() else {
                self.call(call, None);
                continue;
            };
            let token = TokenId::new(self.now.0, self.next_number().into());
            if self.bug == Some(PoolBug::CreateBeforeCommit) {
                self.call(call.clone(), Some(token));
            }
            let launch = PoolCommand::Launch {
                pool,
                machine,
                token,
                hash: TOKEN_HASH,
            };
            leader.proposals.push((call, Command::Pool(launch)));
        }
        let mut wait = leader.runner.idle_time(&leader.state, self.now, TimeMs(0));
        wait = due.wake_at.map_or(wait, |at| wait.min(at.since(self.now)));
        if !leader.proposals.is_empty() {
            wait = Millis(0);
        }
        let wait = wait.0.clamp(1, 600 * SECOND);
        if leader.wake_at != TimeMs(self.now.0 + wait) {
            leader.wake_at = TimeMs(self.now.0 + wait);
            self.later(wait, wait, Event::Wake);
        }
    }

    fn call(&mut self, call: ProviderCall, token: Option<TokenId>) {
        let request = CloudRequest {
            term: self.term,
            started: self.now,
            call,
            token,
        };
        let longest = match self.fault(self.fault_rate, "slow calls") {
            true => prism_state::CREATE_DEADLINE.0 - SECOND,
            false => 500,
        };
        self.later(1, longest, Event::Request(Box::new(request)));
    }
}
