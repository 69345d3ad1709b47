//! Lists what an agent did after a turn, and collects the messages that would make a fork repeat it.
//!
//! A plan's *consent* names its last turn, and has a digest of its effects. The original can therefore
//! serve further turns while a person reads the plan, and the fork gets only what that person saw.

use std::collections::BTreeSet;

use prism_agents::limits::FORK_POINTS_KEPT;
use prism_agents::{AgentRecord, Digest, ForkMessage, Text};
use prism_api::agent::{ForkPlan, Json};
use prism_types::{Reason, Rejection};

use crate::later_turns::RecordedTurn;
use crate::{AgentService, Result, TurnSelector};

/// The messages that a consent covers.
#[derive(Debug)]
pub enum ResentMessages {
    /// They are stored, in the order of their turns.
    Stored(Vec<ForkMessage>),
    /// The consent is missing, or does not match the plan that is now current.
    NeedConsent(ForkPlan),
}

impl ResentMessages {
    /// The number of messages that a valid consent covers.
    pub fn count_in(consent: &str) -> u32 {
        consent_field(consent, 1).unwrap_or(0)
    }
}

fn consent_field<T: std::str::FromStr>(consent: &str, index: usize) -> Option<T> {
    consent.split('-').nth(index)?.parse().ok()
}

/// The turns that follow a fork point.
struct LaterWork {
    at: u64,
    turns: Vec<RecordedTurn>,
    /// The numbers of the turns whose records are lost.
    missing: Vec<u64>,
}

impl LaterWork {
    fn obstacle(&self) -> Option<String> {
        let lost = self.missing.first();
        let lost = lost.map(|number| format!("the record of turn {number} is lost"));
        lost.or_else(|| self.turns.iter().find_map(RecordedTurn::obstacle))
    }

    /// Leaves out the states, so that an open turn may end without further steps.
    fn consent(&self, agent: &AgentRecord) -> String {
        let turns = Vec::from_iter(self.turns.iter().map(|turn| &turn.view));
        let effects = Vec::from_iter(turns.iter().map(|turn| {
            let names = BTreeSet::from_iter(turn.effects.iter().map(|effect| &effect.name));
            (turn.number, names, turn.unlisted_steps)
        }));
        let listed = Json::of(&(agent.id, self.at, effects));
        let last = turns.last().map_or(self.at, |turn| turn.number);
        let count = turns.iter().filter(|turn| turn.resent).count();
        let digest = Digest::of(listed.as_str().as_bytes()).short();
        format!("{last}-{count}-{digest:016x}")
    }

    fn plan(&self, agent: &AgentRecord) -> ForkPlan {
        let obstacle = self.obstacle();
        ForkPlan {
            at: self.at,
            turns: Vec::from_iter(self.turns.iter().map(|turn| turn.view.clone())),
            missing_turns: self.missing.len() as u64,
            complete: self.missing.is_empty() && self.turns.iter().all(|it| it.view.complete),
            consent: obstacle.is_none().then(|| self.consent(agent)),
            obstacle,
        }
    }
}

impl AgentService {
    /// The work that a fork after turn `at` would repeat if it got the same messages.
    pub async fn fork_plan(&self, agent: &AgentRecord, at: u64) -> Result<ForkPlan> {
        Ok(self.later_work(agent, at, u64::MAX).await?.plan(agent))
    }

    /// Stores the messages of the later turns that `consent` accepts.
    pub async fn resent_messages(
        &self,
        agent: &AgentRecord,
        at: u64,
        consent: Option<&str>,
    ) -> Result<ResentMessages> {
        let last = consent.and_then(|it| consent_field(it, 0));
        let work = self.later_work(agent, at, last.unwrap_or(u64::MAX)).await?;
        if let Some(obstacle) = work.obstacle() {
            let message = format!(
                "cannot resend the messages of agent {}: {obstacle}; fork without resending, and send them yourself",
                agent.name
            );
            return Err(Rejection::new(Reason::WrongState, message));
        }
        if consent != Some(work.consent(agent).as_str()) {
            let plan = self.fork_plan(agent, at).await?;
            return Ok(ResentMessages::NeedConsent(plan));
        }
        let (store, mut messages) = (self.payloads(&agent.namespace), Vec::new());
        for turn in work.turns.iter().filter(|turn| turn.view.resent) {
            if let Some(body) = &turn.body {
                messages.push(ForkMessage {
                    subject: turn.view.subject.as_deref().map(Text::from),
                    body: store.store(body).await?,
                });
            }
        }
        Ok(ResentMessages::Stored(messages))
    }

    /// Reads the turns after `at`, up to the turn `last`.
    async fn later_work(&self, agent: &AgentRecord, at: u64, last: u64) -> Result<LaterWork> {
        // In this order, a turn that ends between two reads is seen twice instead of never.
        let open = self.open_turn(agent.id).await?;
        let points = self.fork_points(agent.id).await?;
        if points.first().is_none_or(|oldest| oldest.turn > at) {
            // Reports the turns that are still kept.
            self.fork_point(agent.id, Some(at)).await?;
        }
        // Old points are dropped in the background, so there may be more than the limit.
        let limit = points.len() + FORK_POINTS_KEPT;
        let mut finished = self.turns(agent.id, TurnSelector::From(at), limit).await?;
        finished.reverse();
        let start = finished.iter().find(|turn| turn.number == at);
        let start = start.map_or(0, |turn| turn.sequence);
        let (mut turns, mut missing) = (Vec::new(), Vec::new());
        for point in points.iter().filter(|it| it.turn > at && it.turn <= last) {
            match finished.binary_search_by_key(&point.turn, |turn| turn.number) {
                Ok(index) => turns.push(RecordedTurn::finished(&finished[index], point)),
                Err(_) => missing.push(point.turn),
            }
        }
        let newest = points.last().map_or(at, |point| point.turn);
        turns.extend(open.filter(|turn| turn.view.number > newest && turn.view.number <= last));
        for turn in &mut turns {
            turn.view.resent = !turn.is_own_since(agent, start);
        }
        Ok(LaterWork { at, turns, missing })
    }
}
