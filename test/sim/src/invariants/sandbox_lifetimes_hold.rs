//! Invariant: a sandbox's lifetime and the retention of its files are shortened only by an explicit request.

use prism_state::{
    Change, ClusterCommand, Command, InstanceChange, InstanceCommand, InstanceRecord, State,
};
use prism_types::{InstanceState, Millis, Reason, TimeMs};

use super::CheckResult;
use crate::sim::Sim;

const NEVER: TimeMs = TimeMs(u64::MAX);

/// Checks the changes of one command before they are applied.
pub fn holds(
    sim: &mut Sim,
    state: &State,
    command: &Command,
    changes: &[Change],
    now: TimeMs,
) -> CheckResult {
    match command {
        Command::Instance(InstanceCommand::DeleteSandbox { .. })
        | Command::Instance(InstanceCommand::SetSandboxTimeout { .. })
        | Command::Instance(InstanceCommand::UpdateSandbox { .. })
        | Command::Cluster(ClusterCommand::RemoveNode { .. })
        // A new leader converts deadlines to its own clock.
        | Command::Cluster(ClusterCommand::TakeOver) => return Ok(()),
        // Skip retried requests, which produce no changes. The first request always stores its idempotency key.
        Command::Instance(InstanceCommand::ExtendSandbox { id, lifetime, renew }) if !changes.is_empty() => {
            let old = state.sandbox(*id).ok_or("an unknown sandbox was extended")?;
            check_extension(sim, old, changes, *lifetime, *renew, now)?;
        }
        _ => {}
    }
    for change in changes {
        let (id, new) = match change {
            Change::Instance(InstanceChange::Put(new)) => {
                (new.id, Some(new).filter(|new| !new.is_deleted()))
            }
            Change::Instance(InstanceChange::Removed(id)) => (*id, None),
            _ => continue,
        };
        let Some(old) = state.sandbox(id).filter(|old| has_files(old)) else {
            continue;
        };
        if let Some(coverage_label) = coverage_label(old, new) {
            sim.sometimes(coverage_label);
        }
        if !preserves_retention(old, new, now) {
            return Err(format!("at {now:?}, {old:?} became {new:?}"));
        }
    }
    Ok(())
}

fn check_extension(
    sim: &mut Sim,
    old: &InstanceRecord,
    changes: &[Change],
    lifetime: Millis,
    renew: bool,
    now: TimeMs,
) -> CheckResult {
    let new = changes.iter().find_map(|change| match change {
        Change::Instance(InstanceChange::Put(new)) => Some(new),
        _ => None,
    });
    let before = match old.pause {
        Some(pause) if renew && !pause.renewed => now,
        _ => end_of_lifetime(old, now),
    };
    let requested_end = now.after(lifetime);
    if before > requested_end {
        sim.sometimes("an extension lost to a longer lifetime");
    }
    if old.pause.is_some() {
        sim.sometimes("an extension arrived during a pause");
    }
    match end_of_lifetime(new.unwrap_or(old), now) == before.max(requested_end) {
        true => Ok(()),
        false => Err(format!(
            "an extension to {requested_end:?} turned {old:?} into {new:?}"
        )),
    }
}

fn has_files(sandbox: &InstanceRecord) -> bool {
    let has_run = sandbox.started.or(sandbox.finished).is_some();
    sandbox.is_kept() || (has_run && !sandbox.state.is_final() && !sandbox.is_deleted())
}

fn preserves_retention(old: &InstanceRecord, new: Option<&InstanceRecord>, now: TimeMs) -> bool {
    let old_deadline = retained_until(old, now);
    let Some(new) = new else {
        return old_deadline <= now;
    };
    match new.state {
        state if state.is_final() => {
            new.is_kept() && new.due().unwrap_or(NEVER).max(now) >= old_deadline
        }
        // Pausing or resuming switches between the lifetime and the retention deadline, and must
        // preserve the remaining lifetime.
        InstanceState::Starting | InstanceState::Running
            if old.pause.is_some() != new.pause.is_some() =>
        {
            end_of_lifetime(new, now) >= end_of_lifetime(old, now)
        }
        _ => retained_until(new, now).max(now) >= old_deadline,
    }
}

/// When the lifetime ends if the sandbox runs from now on.
fn end_of_lifetime(sandbox: &InstanceRecord, now: TimeMs) -> TimeMs {
    match sandbox.pause {
        Some(pause) => pause.lifetime_left.map_or(NEVER, |left| now.after(left)),
        None if sandbox.pausing || sandbox.reason == Some(Reason::Expired) => now,
        None => sandbox.expires.unwrap_or(NEVER),
    }
}

/// The time until which the sandbox's files are retained, absent any further request or fault.
fn retained_until(sandbox: &InstanceRecord, now: TimeMs) -> TimeMs {
    let policy = sandbox.spec.pause;
    let retained = |since: TimeMs| policy.retention.map_or(NEVER, |time| since.after(time));
    match sandbox.pause {
        Some(pause) => retained(pause.since),
        None if policy.on_timeout => retained(end_of_lifetime(sandbox, now)),
        None => end_of_lifetime(sandbox, now),
    }
}

fn coverage_label(old: &InstanceRecord, new: Option<&InstanceRecord>) -> Option<&'static str> {
    use InstanceState::{Failed, Running, Starting, Stopping};
    let Some(new) = new else {
        return old.pause.and(Some("a pause retention expired"));
    };
    Some(match (old.state, new.state) {
        _ if old.pausing && new.is_paused() => "a sandbox paused on timeout",
        _ if old.pause.is_none() => return None,
        (Running, Stopping) if new.reason.is_some() => "a drain stopped a paused sandbox",
        (Running, Failed) => "a paused sandbox was lost",
        (Starting, Running) => "a sandbox restarted from a pause",
        _ => return None,
    })
}
