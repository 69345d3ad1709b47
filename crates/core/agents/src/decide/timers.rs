//! Deadlines and repeating timers.

use std::sync::Arc;

use prism_types::{AgentId, Millis, Reason};

use super::{Draft, Result, check_limit, reject};
use crate::limits::{TIMER_INTERVAL_MIN, TIMERS_MAX};
use crate::name::check_name;
use crate::query::of_agent;
use crate::{
    AgentPhase, Payload, Record, RecordKey, StepError, StepKind, StepRecord, StepResult, StepState,
    Text, TimerRecord, TurnCleanup,
};

/// The shortest interval at which a timer checks whether an agent without a process needs it.
const IDLE_INTERVAL: Millis = Millis(10_000);

fn timed_out(kind: StepKind) -> StepError {
    StepError::new(Reason::Timeout, &format!("the {kind} timed out"))
}

impl Draft<'_> {
    pub fn tick(&mut self) {
        for (at, key) in self.table.due_records(self.now) {
            if self.is_full() {
                break;
            }
            match self.get(key) {
                Some(Record::Agent(agent)) => self.tick_agent(agent.id),
                Some(Record::Step(step)) if step.due == Some(*at) => {
                    let mut step = Arc::unwrap_or_clone(step);
                    match step.state {
                        StepState::Waiting => self.time_out(&mut step),
                        StepState::Running => {
                            self.stop_overdue(step);
                            continue;
                        }
                        _ => self.wake(&mut step),
                    }
                    self.put_step(step);
                }
                Some(Record::Type(record)) => self.tick_type(Arc::unwrap_or_clone(record)),
                Some(Record::TurnArchive(old)) if old.expires() == *at => {
                    self.expire_turns(key, old.last);
                }
                Some(Record::Turn(old)) if old.expires() == *at => {
                    self.expire_turns(key, old.number);
                }
                Some(Record::Timer(timer)) => self.fire(Arc::unwrap_or_clone(timer)),
                Some(Record::Request(request)) if request.due == *at => match request.outcome {
                    Some(_) => self.remove(key.clone()),
                    None => {
                        self.reply(request.agent, request.id, &Err(timed_out(StepKind::Call)));
                    }
                },
                _ => {}
            }
        }
        self.continue_broadcasts();
    }

    fn tick_agent(&mut self, id: AgentId) {
        // An agent in the draft has its stop deadline checked when the command ends.
        self.update(id, |_| {});
        self.meter(id);
        let agent = self.agent(id);
        if agent.phase == AgentPhase::Cancelling && agent.due <= self.now {
            self.end_cleanup(id);
        }
        if (self.agent(id).turn_cleanup_deadline()).is_some_and(|it| it <= self.now) {
            self.end_turn_cleanup(id);
        }
        self.cascade(id);
    }

    pub fn time_out(&mut self, step: &mut StepRecord) {
        // The message came in time, and the program may still return for it.
        if self.missed_message(step).is_some() {
            step.due = None;
            return;
        }
        let outcome = match step.kind {
            StepKind::Sleep => Ok(StepResult::Value(Payload::null())),
            StepKind::Approval => Ok(self.expire_approval(step)),
            kind => return self.end_early(step, timed_out(kind)),
        };
        self.conclude(step, outcome);
    }

    pub fn set_timer(&mut self, id: AgentId, name: &Text, every: Option<Millis>) -> Result<()> {
        check_name("timer name", name)?;
        let Some(every) = every else {
            self.remove(RecordKey::Timer(id, name.clone()));
            return Ok(());
        };
        if every < TIMER_INTERVAL_MIN {
            return reject(
                Reason::Invalid,
                format!("timer {name:?} repeats every {every}; use at least {TIMER_INTERVAL_MIN}"),
            );
        }
        let message = match self.table.home(id).timers.get(&(id, name.clone())) {
            Some(timer) if timer.every == every => return Ok(()),
            Some(timer) => timer.message,
            None => {
                check_limit(
                    of_agent(&self.table.home(id).timers, id).count(),
                    TIMERS_MAX,
                    "timers of an agent",
                    "remove a timer",
                )?;
                0
            }
        };
        self.put(Record::Timer(Arc::new(TimerRecord {
            agent: id,
            name: name.clone(),
            every,
            due: self.now.after(every),
            message,
        })));
        Ok(())
    }

    /// Sends a timer's message and schedules the next. The message is skipped if the previous one is
    /// unread or the mailbox refuses it.
    fn fire(&mut self, mut timer: TimerRecord) {
        let mut not_before = self.now;
        if self
            .get(&RecordKey::Message(timer.agent, timer.message))
            .is_none()
            && !self.agent(timer.agent).is_finished()
            && let Ok(id) = self.post(timer.agent, None, Some(&timer.name), &Payload::null(), None)
        {
            timer.message = id;
        } else if !self.agent(timer.agent).needs_run() {
            not_before = self.now.after(IDLE_INTERVAL);
        }
        let late = not_before.since(timer.due).0 % timer.every.0;
        timer.due = not_before.after(Millis(timer.every.0 - late));
        self.put(Record::Timer(Arc::new(timer)));
    }

    /// Shifts active agents' grace deadlines and usage timestamps after a clock jump of `by`
    /// milliseconds. Sleeps and timeouts follow the wall clock, so sleeping agents need no change.
    pub fn step_clock(&mut self, by: i64) {
        for id in self.table.active() {
            if self.agent(id).phase == AgentPhase::Cancelling {
                self.update(id, |agent| agent.due = agent.due.stepped(by));
            }
            if let Some(deadline) = self.agent(id).turn_cleanup_deadline() {
                self.set_turn_cleanup(id, Some(TurnCleanup::Until(deadline.stepped(by))));
            }
            if self.agent(id).instance().is_some() {
                self.update_run(id, |run| {
                    for time in [&mut run.metered, &mut run.next_meter, &mut run.stop_by] {
                        *time = time.map(|time| time.stepped(by));
                    }
                });
            }
        }
    }
}
