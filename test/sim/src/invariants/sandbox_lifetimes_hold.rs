//! Invariant: only a request to do so shortens a sandbox's lifetime or the retention of its files.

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
        // A duplicate has no changes, while the first request stores its key.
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
        if let Some(situation) = situation(old, new) {
            sim.sometimes(situation);
        }
        if !keeps_promise(old, new, now) {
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
    let asked = now.after(lifetime);
    if before > asked {
        sim.sometimes("an extension lost to a longer lifetime");
    }
    if old.pause.is_some() {
        sim.sometimes("an extension arrived during a pause");
    }
    match end_of_lifetime(new.unwrap_or(old), now) == before.max(asked) {
        true => Ok(()),
        false => Err(format!(
            "an extension to {asked:?} turned {old:?} into {new:?}"
        )),
    }
}

fn has_files(sandbox: &InstanceRecord) -> bool {
    let has_run = sandbox.started.or(sandbox.finished).is_some();
    sandbox.is_kept() || (has_run && !sandbox.state.is_final() && !sandbox.is_deleted())
}

fn keeps_promise(old: &InstanceRecord, new: Option<&InstanceRecord>, now: TimeMs) -> bool {
    let promised = promise(old, now);
    let Some(new) = new else {
        return promised <= now;
    };
    match new.state {
        state if state.is_final() => {
            new.is_kept() && new.due().unwrap_or(NEVER).max(now) >= promised
        }
        // A pause or a resume exchanges one promise for the other, and carries the lifetime over.
        InstanceState::Starting | InstanceState::Running
            if old.pause.is_some() != new.pause.is_some() =>
        {
            end_of_lifetime(new, now) >= end_of_lifetime(old, now)
        }
        _ => promise(new, now).max(now) >= promised,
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

/// How long the files would last without any further request or fault.
fn promise(sandbox: &InstanceRecord, now: TimeMs) -> TimeMs {
    let policy = sandbox.spec.pause;
    let retained = |since: TimeMs| policy.retention.map_or(NEVER, |time| since.after(time));
    match sandbox.pause {
        Some(pause) => retained(pause.since),
        None if policy.on_timeout => retained(end_of_lifetime(sandbox, now)),
        None => end_of_lifetime(sandbox, now),
    }
}

fn situation(old: &InstanceRecord, new: Option<&InstanceRecord>) -> Option<&'static str> {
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
