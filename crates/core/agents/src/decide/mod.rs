//! Evaluates a command. Each submodule adds one family of operations to [`Draft`].

mod actions;
mod added_steps;
mod approvals;
mod attempts;
mod begin;
mod calls;
mod cancel;
mod cancelled_turns;
mod cascade;
mod create;
mod cycles;
mod draft;
mod files;
mod finish;
mod forks;
mod freezes;
mod journal;
mod keys;
mod lifecycle;
mod mailbox;
mod outside_work;
mod program;
mod queries;
mod races;
mod replay;
mod restored;
mod resume;
mod rollout;
mod runs;
mod skipped_turns;
mod tasks;
mod tickets;
mod timers;
mod turn_cleanup;
mod turns;
mod type_schedule;
mod types;
mod usage;

use prism_types::{Reason, Rejection, TimeMs};

use crate::limits::WARMING_BYTES_MAX;
use crate::{AgentCommand, AgentReason, AgentTable, CommandReply, Decision};
pub(crate) use begin::effect_key;
use draft::Draft;

type Result<T = CommandReply> = std::result::Result<T, Rejection>;

/// Decides a command. Apply its changes before deciding the next one.
///
/// # Errors
/// When the command is rejected, or a cold agent cannot be read; nothing changes then.
pub fn decide(table: &AgentTable, command: &AgentCommand, now: TimeMs) -> Result<Decision> {
    let decision = evaluate(table, command, now);
    match table.cold_keys().fault() {
        Some(fault) => reject(Reason::Internal, fault.to_string()),
        None => decision,
    }
}

fn evaluate(table: &AgentTable, command: &AgentCommand, now: TimeMs) -> Result<Decision> {
    let mut draft = Draft::new(table, now);
    let reply = dispatch(&mut draft, command)?;
    draft.run_cascades();
    draft.apply_pending_upgrades();
    draft.follow_types(matches!(
        command,
        AgentCommand::EndRun(_, _, crate::RunEnd::Lost)
    ));
    let changes = draft.into_changes()?;
    Ok(Decision { changes, reply })
}

fn dispatch(d: &mut Draft<'_>, command: &AgentCommand) -> Result {
    use AgentCommand as C;
    match command {
        C::Create(new) => return d.create(new),
        C::Fork(new) => return d.fork(new),
        C::Program(caller, call) => return d.program_call(*caller, call),
        C::Send(namespace, message) => {
            return d.send(namespace, None, message).map(CommandReply::Sent);
        }
        C::Publish {
            namespace,
            topic,
            body,
        } => {
            return d
                .publish(namespace, None, topic, body)
                .map(CommandReply::Published);
        }
        C::Call {
            agent,
            id,
            method,
            body,
            schemas,
            timeout,
        } => {
            d.check_schemas(d.known(*agent)?, schemas.as_ref())?;
            return d.call_from_outside(*agent, *id, method, body, *timeout);
        }
        C::Task(command) => return d.task_command(command),
        C::CancelTurn(id, of) => return d.cancel_turn(d.known(*id)?, *of).map(CommandReply::Sent),
        C::Answer(id, answer) => return d.answer(d.known(*id)?, answer),
        C::SetKey(namespace, write) => return d.set_key(namespace, write).map(CommandReply::Key),
        C::StartRun(id, instance) => return d.start_run(d.known(*id)?, *instance),
        C::Upgrade(id, upgrade) => d.upgrade(d.without_type(*id)?, upgrade)?,
        C::SetRunners(id, all) => d.update(d.known(*id)?, |it| it.runners = Some(all.clone())),
        C::Pause(id) => d.pause(d.known(*id)?)?,
        C::SetModelLimit(id, spent) => d.set_model_limit(d.known(*id)?, spent.as_ref()),
        C::Resume(id, resume) => d.resume(d.known(*id)?, resume)?,
        C::MarkRestored(id) => d.mark_restored(d.known(*id)?),
        C::ReleaseRestored(id) => d.release_restored(d.known(*id)?)?,
        C::Cancel(id) => d.cancel(d.known(*id)?, AgentReason::Requested),
        C::Delete(id) => d.delete(d.known(*id)?),
        C::Park(id, reason, message) => d.cannot_run(d.known(*id)?, *reason, message),
        C::RunReady(id, instance, _) | C::ReplaceRun(id, instance) | C::EndRun(id, instance, _)
            if !d.is_current(*id, *instance) => {}
        C::RunReady(id, _, node) => {
            d.update(*id, |agent| agent.last_node = Some(*node));
            d.mark_running(*id);
        }
        C::ReplaceRun(id, _) => d.update_run(*id, |run| run.replace = true),
        C::EndRun(id, _, end) => d.end_run(*id, end),
        C::JobUsage(job, usage) => d.charge_job(*job, *usage),
        C::JobFinished(job, usage, outcome) => {
            d.charge_job(*job, *usage);
            d.finish_job(*job, outcome);
        }
        C::Archive(blob, archive) => d.archive(*blob, archive)?,
        C::Unarchive(blob, archive) => d.unarchive(*blob, archive)?,
        C::PackResults(blob, pack) => d.pack_results(*blob, pack),
        C::ArchiveTurns(archive) => d.archive_turns(archive)?,
        C::UseSealingKey(key) => d.put(crate::Record::SealingKey(*key)),
        C::ClockStepped(by) => d.step_clock(*by),
        C::Type(command) => return d.type_command(command),
        C::Tick => d.tick(),
    }
    Ok(CommandReply::Done)
}

/// Checks the size of a command that warms records.
///
/// # Errors
/// If `bytes` exceeds [`WARMING_BYTES_MAX`].
pub fn check_warming(bytes: u64) -> Result<()> {
    if bytes <= WARMING_BYTES_MAX {
        return Ok(());
    }
    let (size, limit) = (bytes.div_ceil(1 << 20), WARMING_BYTES_MAX >> 20);
    reject(
        Reason::LimitReached,
        format!(
            "this request changes at least {size} MiB of sleeping agents or finished jobs, and the limit is {limit} MiB; split it into smaller requests"
        ),
    )
}

fn reject<T>(reason: Reason, message: impl Into<String>) -> Result<T> {
    Err(Rejection::new(reason, message))
}

/// Rejects one more of something that has reached its limit.
fn check_limit<T: PartialOrd + std::fmt::Display>(
    count: T,
    limit: T,
    what: &str,
    fix: &str,
) -> Result<()> {
    if count < limit {
        return Ok(());
    }
    reject(
        Reason::LimitReached,
        format!("the limit of {limit} {what} is reached; {fix}"),
    )
}
