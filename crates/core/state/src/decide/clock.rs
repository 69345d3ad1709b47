//! Handles system clock jumps by shifting stored deadlines. Past timestamps are unchanged.

use prism_types::{Millis, Reason, TimeMs};

use super::draft::ChangeBuilder;
use crate::{
    Change, Drain, DrainStage, InstanceRecord, JoinTokenRecord, NodeRecord, Reply, SandboxPause,
    Subject, TokenRecord, WorkloadRecord,
};

/// Moves budgets, lifetimes and drains, each by as much as `by` says for the latest time in its record.
fn move_limits(d: &mut ChangeBuilder<'_>, by: impl Fn(TimeMs) -> i64) {
    let (state, now) = (d.state, d.now);
    for known in state
        .jobs
        .values()
        .filter(|job| !job.record.state.is_final())
    {
        // A budget counts from the start; and nothing is to end before it began.
        let latest = known.record.started.unwrap_or(known.record.created);
        let by = by(latest);
        if by != 0
            && (known.deadline().is_some() || latest > now)
            && let Some(job) = d.job(known.id())
        {
            let record = job.record_mut();
            record.created = record.created.stepped(by);
            record.started = record.started.map(|at| at.stepped(by));
        }
    }
    for instance in state.instances() {
        let mut latest = instance.finished.unwrap_or(instance.created);
        let mut has_timer =
            instance.due().is_some() || instance.expires.is_some() || instance.pause.is_some();
        if !instance.is_sandbox() {
            // Controllers measure their waits from these times, so none may lie in the future.
            latest = latest.max(
                instance
                    .started
                    .max(instance.ready_since)
                    .unwrap_or_default(),
            );
            has_timer |= state
                .workload_of(instance)
                .is_some_and(|w| w.rollout.is_active());
            has_timer |= latest > now || instance.next_restart.is_some();
        }
        let by = by(latest);
        let moved = |at: TimeMs| at.stepped(by);
        if has_timer && by != 0 {
            d.changes.push(Change::Instance(InstanceRecord {
                created: moved(instance.created),
                started: instance.started.map(moved),
                finished: instance.finished.map(moved),
                expires: instance.expires.map(moved),
                pause: instance.pause.map(|pause| SandboxPause {
                    since: moved(pause.since),
                    ..pause
                }),
                ready_since: instance.ready_since.map(moved),
                next_restart: instance.next_restart.map(moved),
                ..instance.clone()
            }));
        }
    }
    for node in state.nodes.values() {
        if let Some(drain) = node
            .record
            .drain
            .filter(|drain| drain.phase == DrainStage::Waiting && by(drain.since) != 0)
        {
            let moved = |at: TimeMs| at.stepped(by(drain.since));
            let drain = Drain {
                since: moved(drain.since),
                deadline: drain.deadline.map(moved),
                ..drain
            };
            d.put_node(NodeRecord {
                drain: Some(drain),
                ..(*node.record).clone()
            });
        }
    }
}

fn move_workloads(d: &mut ChangeBuilder<'_>, adjust: impl Fn(&mut WorkloadRecord)) {
    let state = d.state;
    for old in state.workloads() {
        let mut new = old.clone();
        adjust(&mut new);
        if new != *old {
            crate::workloads::decide::store(d, new);
        }
    }
}

pub(crate) fn step(d: &mut ChangeBuilder<'_>, by: i64) -> Reply {
    move_retries(d, |at, _| at.stepped(by));
    move_limits(d, |_| by);
    crate::pools::decide::step_clock(d, by);
    crate::agents::decide::notify(d, &prism_agents::AgentCommand::ClockStepped(by));
    move_workloads(d, |workload| {
        workload.scaled = workload.scaled.stepped(by);
        let rollout = &mut workload.rollout;
        if rollout.is_active() {
            rollout.started = rollout.started.stepped(by);
            rollout.progressed = rollout.progressed.stepped(by);
        }
    });
    if by < 0 {
        shorten_tokens(d, by);
    }
    let way = if by < 0 { "back" } else { "forward" };
    let far = Millis((by.unsigned_abs() + 500) / 1_000 * 1_000);
    let message = format!(
        "the system clock jumped {way} by {far}; deadlines were adjusted to keep their remaining time"
    );
    d.event("cluster.clock_stepped", Subject::Cluster, None, message);
    Reply::Ok
}

/// Tokens end by the time of day, also during a sleep. Those that a clock made which was ahead would live longer than was asked for.
fn shorten_tokens(d: &mut ChangeBuilder<'_>, by: i64) {
    let (state, now) = (d.state, d.now);
    let is_affected = |token: &&TokenRecord| token.created > now || !token.logins.is_empty();
    for mut token in state.tokens.values().filter(is_affected).cloned() {
        if token.created > now {
            token.created = token.created.stepped(by);
            token.expires = token.expires.map(|at| at.stepped(by));
        }
        for login in &mut token.logins {
            login.expires = login.expires.stepped(by);
        }
        d.changes.push(Change::Token(token));
    }
    for token in state
        .join_tokens
        .values()
        .filter(|token| token.created > now)
    {
        d.changes.push(Change::JoinToken(JoinTokenRecord {
            created: token.created.stepped(by),
            expires: token.expires.stepped(by),
            ..token.clone()
        }));
    }
}

/// A new leader's clock may be behind that of the last, by how much nobody knows: nothing has more time for that than it had at first.
pub(crate) fn bound_waits(d: &mut ChangeBuilder<'_>) {
    let now = d.now;
    move_retries(d, |at, longest| at.min(now.after(longest)));
    move_limits(d, |latest| -latest.since(now).0.cast_signed());
    move_workloads(d, |workload| {
        workload.scaled = workload.scaled.min(now);
        workload.updated = workload.updated.min(now);
        let rollout = &mut workload.rollout;
        if rollout.is_active() {
            rollout.started = rollout.started.min(now);
            // A rollout cannot progress without a leader, so the outage must not fail it.
            rollout.progressed = now;
        }
    });
}

/// `to` is given the due time, and the longest wait of the task's job.
fn move_retries(d: &mut ChangeBuilder<'_>, to: impl Fn(TimeMs, Millis) -> TimeMs) {
    let state = d.state;
    for (at, id, index) in &state.index.retry_timers {
        let Some(known) = state.jobs.get(id) else {
            continue;
        };
        let due = to(*at, crate::jobs::backoff::max_delay(&known.spec.backoff));
        if due != *at
            && let Some(job) = d.job(*id)
            && let Some(cell) = job.cell(*index)
        {
            job.set(
                *index,
                cell.retrying(cell.reason.unwrap_or(Reason::Lost), due),
            );
        }
    }
}
