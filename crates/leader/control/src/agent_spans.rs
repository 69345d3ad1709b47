//! Builds the spans of agents, turns and steps from the changes that finish them. A replay or a
//! resent call changes no such record, so it adds no span.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use prism_agents::{
    AgentChange, AgentRecord, AgentState, AgentTable, Record, StepKind, StepRecord, StepState,
    TurnRecord,
};
use prism_telemetry::trace::{FinishedSpan, TraceTable};
use prism_types::agent::{StepLabel, StepRole, root_span};
use prism_types::{Id, TimeMs, TraceContext};

/// The spans of one round, which wait for its commit.
#[derive(Debug, Default)]
pub struct AgentSpans {
    /// The finished spans.
    pub spans: Vec<FinishedSpan>,
    /// The repeated attempts that began, by effect key. A step records only when its first one did.
    retries: Vec<(Id, TraceContext)>,
}

impl AgentSpans {
    /// Notes the changes of one command. Call this before applying them to `table`.
    pub fn note<'a>(
        &mut self,
        table: &AgentTable,
        changes: impl Iterator<Item = &'a AgentChange>,
        traces: &TraceTable,
        now: TimeMs,
    ) {
        // A command puts an agent before its other records.
        let mut updated = BTreeMap::new();
        for change in changes {
            let AgentChange::Put(record) = change else {
                continue;
            };
            let id = record.key().agent();
            let Some(agent) = id.and_then(|id| table.agent(id)) else {
                continue;
            };
            let source = SpanSource { table, agent, now };
            match record {
                Record::Agent(new) => {
                    updated.insert(new.id, new);
                    if agent.can_continue() && !new.can_continue() {
                        self.spans.extend(source.last_spans(new));
                    }
                }
                Record::Turn(turn) if turn.sequence > agent.sequence => {
                    self.spans.push(source.finished_turn(turn));
                }
                Record::Step(step) => {
                    let turns = &updated.get(&agent.id).unwrap_or(&agent).turns;
                    // That step is the idle time before a turn.
                    if turns.as_ref().and_then(|it| it.receive.as_ref()) != Some(&step.name) {
                        self.note_step(&source, step, traces);
                    }
                }
                _ => {}
            }
        }
    }

    fn note_step(&mut self, source: &SpanSource<'_>, new: &StepRecord, traces: &TraceTable) {
        let old = source.table.step(new.agent, &new.name);
        let same = old.filter(|old| old.attempt == new.attempt);
        let context = || new.latest_attempt().span(new.agent);
        let is_instant = match old {
            Some(_) => same.is_none(),
            // A step that returns from an archive has an old sequence number.
            None => new.sequence > Some(source.agent.sequence) && new.finished == Some(new.started),
        };
        // The begin of a step that started on a ticket can share a commit with its outcome.
        let is_ticketed = old.is_none()
            && new.kind == StepKind::Local
            && (new.sequence).map_or(new.used_attempts > 0, |it| it > source.agent.sequence);
        let was_in_progress = is_ticketed || same.is_some_and(|old| is_in_progress(old));
        if is_in_progress(new) {
            if new.attempt > 1 && old.is_some() && same.is_none() {
                self.retries.push((new.effect_key, context()));
            }
        } else if new.attempt > 0 && (is_instant || was_in_progress) {
            let retry = (new.attempt > 1).then(|| traces.claim(new.effect_key, 0, 1));
            let retry = retry.flatten().filter(|it| it.context == context());
            let since_epoch = retry.and_then(|it| it.time.duration_since(UNIX_EPOCH).ok());
            let started = match since_epoch {
                Some(time) => TimeMs(time.as_millis() as u64),
                None if is_instant => new.finished.unwrap_or(source.now),
                None => new.started,
            };
            self.spans.extend(source.attempt(new, started));
        }
    }

    /// Exports the spans. Call this only after the commit.
    pub fn publish(self, traces: &TraceTable) {
        traces.extend(&self.retries);
        self.spans.into_iter().for_each(FinishedSpan::export);
    }
}

/// A `receive` can give its message back until the program has read it.
fn is_in_progress(step: &StepRecord) -> bool {
    matches!(step.state, StepState::Running | StepState::Waiting)
        || (step.kind == StepKind::Receive && step.undelivered)
}

fn between(start: TimeMs, end: TimeMs) -> Duration {
    Duration::from_millis(end.since(start).0)
}

/// An agent and its journal, as they were before a command.
struct SpanSource<'a> {
    table: &'a AgentTable,
    agent: &'a AgentRecord,
    now: TimeMs,
}

impl SpanSource<'_> {
    /// The name of the agent's type, or else its own.
    fn agent_name(&self) -> String {
        let of = self.table.type_of(self.agent);
        of.map_or_else(|| self.agent.name.to_string(), |of| of.name.to_string())
    }

    fn identify(&self, span: &mut FinishedSpan, turn: Option<u64>) {
        span.text("gen_ai.agent.id", self.agent.id);
        span.text("gen_ai.agent.name", self.agent_name());
        span.text("gen_ai.conversation.id", &self.agent.name);
        span.text("prism.namespace", &self.agent.namespace);
        if let Some(turn) = turn {
            span.number("prism.turn", turn);
        }
    }

    fn root(&self, turn: Option<u64>, start: TimeMs, end: TimeMs) -> FinishedSpan {
        // An actor is invoked once for each turn, and any other agent once in its life.
        let is_invocation = turn.is_some() || self.agent.turns.is_none();
        let operation = if is_invocation {
            "invoke_agent"
        } else {
            "agent"
        };
        let name = format!("{operation} {}", self.agent_name());
        let context = root_span(self.agent.id, turn);
        let mut span = FinishedSpan::new(name, context, None, start, between(start, end));
        if is_invocation {
            span.text("gen_ai.operation.name", operation);
        }
        self.identify(&mut span, turn);
        span
    }

    fn finished_turn(&self, turn: &TurnRecord) -> FinishedSpan {
        // The steps have the number that the turn got when it began.
        let number = self.table.open_turn_number(self.agent);
        let mut span = self.root(number.or(Some(turn.number)), turn.started, turn.finished);
        if let Some(version) = turn.version {
            span.text("gen_ai.agent.version", version);
        }
        if let Err(error) = &turn.outcome {
            span.fail(error.code.as_str());
        }
        span
    }

    /// The spans of an agent that has ended for good, and of the turn that it could not finish.
    fn last_spans(&self, ended: &AgentRecord) -> Vec<FinishedSpan> {
        let mut spans = vec![self.root(None, ended.created, self.now)];
        let number = self.table.open_turn_number(self.agent);
        if let Some((open, number)) = ended.open_turn().zip(number) {
            spans.push(self.root(Some(number), open.started, self.now));
        }
        let code = match ended.state() {
            AgentState::Failed => "program_failed",
            AgentState::Cancelled => "cancelled",
            _ => return spans,
        };
        spans.iter_mut().for_each(|span| span.fail(code));
        spans
    }

    fn attempt(&self, step: &StepRecord, started: TimeMs) -> Option<FinishedSpan> {
        let label = StepLabel::of(&step.name, step.kind.as_str(), step.preview.as_deref());
        let operation = match label.role {
            StepRole::Internal => return None,
            StepRole::Tool => "execute_tool",
            StepRole::Model | StepRole::Other => "step",
        };
        let (name, attempt) = (format!("{operation} {}", label.name), step.latest_attempt());
        let duration = between(started, step.finished.unwrap_or(self.now));
        let (context, parent) = (attempt.span(step.agent), Some(self.parent_of(step)));
        let mut span = FinishedSpan::new(name, context, parent, started, duration);
        if label.role == StepRole::Tool {
            span.text("gen_ai.operation.name", operation);
            span.text("gen_ai.tool.name", &label.name);
        }
        self.identify(&mut span, attempt.turn);
        span.text("prism.step.name", &step.name);
        span.text("prism.step.kind", step.kind);
        span.text("prism.step.state", step.state);
        span.number("prism.step.attempt", step.attempt.into());
        // A program cancels steps in its normal work, such as the loser of a race.
        if let Some(error) = step.error.as_ref().filter(|_| !step.is_withdrawn()) {
            span.fail(error.code.as_str());
        }
        Some(span)
    }

    /// The innermost local step around `step`, or else its turn or agent.
    fn parent_of(&self, step: &StepRecord) -> TraceContext {
        let names = step
            .name
            .rmatch_indices('/')
            .map(|(at, _)| &step.name[..at]);
        let mut outer = names.filter_map(|name| self.table.step(step.agent, name));
        match outer.find(|it| it.kind.is_local() && it.attempt > 0 && it.turn == step.turn) {
            Some(outer) => outer.latest_attempt().span(step.agent),
            None => root_span(step.agent, step.latest_attempt().turn),
        }
    }
}
