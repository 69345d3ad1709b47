//! Evaluates a command and returns changes, actions and a reply, or a rejection that changes nothing. Each submodule
//! handles one family of commands. Only the control loop calls this.

mod clock;
pub(crate) mod draft;
pub(crate) mod restore;
mod tick;

use std::sync::Arc;

use prism_types::{Millis, Reason, Rejection, TimeMs};

use crate::access::decide::{login, namespace, secret, token, webhook};
use crate::cluster::decide::{
    data_format, drain, expire, forget, gossip, join, labels, node, recover, rotation,
};
use crate::instances::decide::{fork, instance_report, sandbox};
use crate::jobs::decide::{
    assign, extend, finish, finish_sweep, job, progress, remove, single, some_tasks, submit, task,
};
use crate::schedules::decide::{schedule, schedule_run};
use crate::workloads::decide::replica;
use crate::{
    Change, Changes, Command, IdempotencyKey, KeyRecord, Origin, Proposal, Reply, State,
    TokenRecord,
};
use draft::ChangeBuilder;

pub use restore::{
    BACKUP_PREFIXES, BackupSource, RESTORED_FIRST, RestoredRecords, check_empty as is_restorable,
    restore,
};

/// How long an idempotency key is retained.
pub const IDEMPOTENCY_KEY_TTL: Millis = Millis(24 * 3_600_000);
/// Maximum number of idempotency keys. Beyond it, the caller with the most keys loses its oldest.
pub const KEYS_MAX: usize = 100_000;
/// Longest idempotency key in bytes.
pub const KEY_LEN_MAX: usize = 200;

/// Evaluates a command against the state.
///
/// # Errors
/// Returns the rejection, in which case nothing changes.
pub fn decide(state: &State, command: &Command, now: TimeMs) -> Result<Changes, Rejection> {
    decide_for(state, command, None, now)
}

/// Like [`decide`], and adds an audit event to the changes if the command has an `origin`.
fn decide_for(
    state: &State,
    command: &Command,
    origin: Option<&Origin>,
    now: TimeMs,
) -> Result<Changes, Rejection> {
    let mut draft = ChangeBuilder::new(state, now);
    draft.caller_name = origin.map(Origin::actor_name);
    if let Some(crate::Actor::Token { id, name }) = origin.map(|origin| &origin.actor) {
        let (token, name) = (*id, Arc::clone(name));
        draft.actor = Some(crate::OwnerRecord { token, name });
    }
    let reply = dispatch(&mut draft, command)?;
    if let Some(origin) = origin {
        draft.audit(origin, command);
    }
    Ok(draft.finish(reply))
}

#[expect(
    clippy::too_many_lines,
    reason = "a table, with a line for each and no catch-all"
)]
fn dispatch(d: &mut ChangeBuilder<'_>, command: &Command) -> Result<Reply, Rejection> {
    use task::UnassignReason::{Recalled, Returned};
    match command {
        Command::Pool(command) => crate::pools::decide::decide(d, command),
        Command::Federation(command) => crate::federation::decide::decide(d, command),
        Command::Volume(command) => crate::volumes::decide::decide(d, command),
        Command::Init { cluster } => node::init(d, *cluster),
        Command::RegisterNode(r) => node::register(d, r),
        Command::SetNodeState { id, state } => node::set_state(d, *id, *state),
        Command::TakeOver => {
            clock::bound_waits(d);
            crate::agents::decide::runs::restart_lease_waits(d);
            crate::workloads::decide::assign_missing_addresses(d);
            d.changes.extend(d.state.stray_owners());
            Ok(single::take_over(d))
        }
        Command::UpgradeFormat => Ok(data_format::upgrade(d)),
        Command::StepClock { by } => Ok(clock::step(d, *by)),
        Command::LabelNode { id, set, remove } => labels::change(d, *id, set, remove),
        Command::PruneOfflineNodes { after } => forget::long_gone(d, *after),
        Command::Cordon { id, on } => node::cordon(d, *id, *on),
        Command::Drain { id, limit } => drain::start(d, *id, *limit),
        Command::RemoveNode { id } => node::remove(d, *id),
        Command::SubmitJob(submission) => submit::submit(d, submission),
        Command::CancelJob { id } => job::cancel(d, *id),
        Command::RemoveJob { id } => remove::by_hand(d, *id),
        Command::Expire(expiry) => Ok(expire::expire(d, expiry)),
        Command::SetDefaultRetention(rule) => Ok(expire::set_default(d, *rule)),
        Command::SetRetention { name, rule } => expire::set(d, name, *rule),
        Command::RecordSnapshotRemoval(sandbox, record) => Ok(expire::note(d, *sandbox, record)),
        Command::SetSnapshotBytes { name, bytes } => {
            Ok(namespace::set_snapshot_bytes(d, name, *bytes))
        }
        Command::EmptyNamespace { name } => namespace::empty(d, name),
        Command::RevokeTokenTree { id } => token::revoke_tree(d, *id),
        Command::CancelTasks { id, tasks } => some_tasks::cancel(d, *id, tasks),
        Command::FinishSweep { id } => finish_sweep::finish(d, *id),
        Command::ExtendSweep { to, incomplete } => extend::extend(d, to, incomplete),
        Command::PauseJob { id } => job::pause(d, *id),
        Command::ResumeJob { id } => job::resume(d, *id),
        Command::RetryWith { id, spec, tasks } => {
            extend::retry_with(d, *id, spec, tasks.as_deref())
        }
        Command::RetryJob { id } => job::retry(d, *id, None, None),
        Command::RetryTasks { id, tasks } => job::retry(d, *id, Some(tasks), None),
        Command::Assign(plan) => Ok(assign::assign(d, plan)),
        Command::Started { node, tasks } => Ok(task::started(d, *node, tasks)),
        Command::Finished { node, results } => Ok(finish::finished(d, *node, results)),
        Command::Returned { node, tasks } => Ok(task::returned(d, *node, tasks, Returned)),
        Command::Recalled { node, tasks } => Ok(task::returned(d, *node, tasks, Recalled)),
        Command::Progress { node, metrics } => Ok(progress::progress(d, *node, metrics)),
        Command::SetTemplate(new) => crate::templates::decide::set(d, new),
        Command::RemoveTemplate(namespace, name, version) => {
            crate::templates::decide::remove(d, namespace, name, *version)
        }
        Command::SetWebhook(new) => webhook::set(d, new),
        Command::AdvanceWebhook(id, progress) => Ok(webhook::advance(d, *id, progress)),
        Command::RemoveWebhook(namespace, name) => webhook::remove(d, namespace, name),
        Command::SetSecret(new) => secret::set(d, new),
        Command::RemoveSecret(namespace, name) => secret::remove(d, namespace, name),
        Command::RefreshSecret { seen, result } => Ok(secret::refresh(d, seen, result)),
        Command::ApplySchedule(new) => schedule::apply(d, new),
        Command::ChangeSchedule { id, change } => schedule::change(d, *id, *change),
        Command::AdvanceSchedule { id, due, step } => schedule_run::advance(d, *id, *due, *step),
        Command::Agent(command) => crate::agents::decide::command(d, command),
        Command::CreateAgent(new, program) => {
            crate::agents::decide::programs::create(d, new, program)
        }
        Command::UpgradeAgent(id, to, program) => {
            crate::agents::decide::programs::upgrade(d, *id, to, program)
        }
        Command::StartAgentRun(id) => crate::agents::decide::runs::start(d, *id),
        Command::StopAgentRun(id) => crate::agents::decide::runs::stop(d, *id),
        Command::EndAgentRun(id) => crate::agents::decide::runs::end(d, *id),
        Command::BeginJobStep(step) => crate::agents::decide::jobs::begin(d, step),
        Command::SyncAgentJob(id) => Ok(crate::agents::decide::jobs::sync(d, *id)),
        Command::Tick => Ok(tick::tick(d)),
        Command::CreateSandbox { id, spec } => sandbox::create(d, *id, spec, None),
        Command::CreateSandboxOn { id, spec, node } => sandbox::create(d, *id, spec, Some(*node)),
        Command::ForkSandbox {
            id,
            snapshot,
            copies,
            timeout,
        } => fork::fork(d, *id, snapshot, copies, *timeout),
        Command::StopSandbox { id } => sandbox::park(d, *id),
        Command::StartSandbox { id } => sandbox::start(d, *id),
        Command::DeleteSandbox { id } => sandbox::delete(d, *id),
        Command::UpdateSandbox {
            id,
            network,
            pause_retention,
        } => sandbox::update(d, *id, network.as_deref(), *pause_retention),
        Command::ExtendSandbox {
            id,
            lifetime,
            renew,
        } => sandbox::extend(d, *id, *lifetime, *renew),
        Command::SetSandboxTimeout { id, until } => sandbox::set_timeout(d, *id, *until),
        Command::InstanceReport { node, id, status } => {
            Ok(instance_report::report(d, *node, *id, status))
        }
        Command::RecordDrift { node, report } => instance_report::drift(d, *node, report),
        Command::ApplyWorkload {
            id,
            spec,
            expected,
            stopped,
        } => crate::workloads::decide::apply(d, *id, spec, *expected, *stopped),
        Command::ChangeWorkload {
            id,
            expected,
            change,
        } => crate::workloads::decide::change(d, *id, *expected, change),
        Command::AutoscaleWorkload {
            id,
            replicas,
            message,
        } => crate::workloads::decide::autoscale(d, *id, *replicas, message),
        Command::AdvanceRollout {
            workload,
            revision,
            step,
        } => crate::workloads::decide::advance_rollout(d, *workload, *revision, step),
        Command::DeleteWorkload { id, volumes } => {
            crate::workloads::decide::delete(d, *id, *volumes)
        }
        Command::RecordRemovalError { id, message } => {
            crate::workloads::decide::record_removal_error(d, *id, message)
        }
        Command::RemoveWorkload { id } => crate::workloads::decide::remove(d, *id),
        Command::ApplyStack(request) => crate::stacks::decide::apply(d, request),
        Command::DeleteStack {
            namespace,
            name,
            volumes,
        } => crate::stacks::decide::delete(d, namespace, name, *volumes),
        Command::RecordStackError {
            namespace,
            name,
            message,
        } => crate::stacks::decide::record_error(d, namespace, name, message),
        Command::CreateInstances {
            workload,
            instances,
        } => replica::create(d, *workload, instances),
        Command::RecreateReplica { id } => replica::recreate(d, *id),
        Command::SetInstanceDesired { id, desired } => replica::set_desired(d, *id, *desired),
        Command::DeleteInstance {
            id,
            reason,
            message,
        } => replica::delete(d, *id, *reason, message),
        Command::CreateToken {
            id,
            name,
            role,
            scope,
            by,
            hash,
            expires,
            plain,
        } => {
            let new = TokenRecord {
                id: *id,
                name: name.clone(),
                role: *role,
                scope: (**scope).clone(),
                hash: *hash,
                created: d.now,
                expires: *expires,
                logins: Vec::new(),
                plain: *plain,
            };
            token::create(d, new, *by)
        }
        Command::RevokeToken { id } => token::revoke(d, *id),
        Command::CreateLogin { token, login, link } => login::create(d, *token, login, *link),
        Command::EndLogins { token, only } => login::end(d, *token, *only),
        Command::PutNamespace {
            name,
            quota,
            new,
            require_microvm,
        } => namespace::put(d, name, quota, *new, *require_microvm),
        Command::RemoveNamespace { name } => namespace::remove(d, name),
        // The command's only effect is its audit event.
        Command::RecordAudit { .. } => Ok(Reply::Ok),
        Command::CreateJoinToken(new) => join::create_token(d, new),
        Command::RevokeJoinToken { id } => join::revoke_token(d, *id),
        Command::AddFirstServer { member, address } => join::add_first_server(d, member, address),
        Command::MoveServer { id, address } => join::move_server(d, *id, address),
        Command::Join(join) => join::join(d, join),
        Command::RemoveMember { id } => join::remove_member(d, *id),
        Command::RecoverAlone { id } => recover::as_sole_server(d, *id),
        Command::Deny { target, why } => join::deny(d, *target, why),
        Command::Allow { target } => join::allow(d, *target),
        Command::Rotate { old, new, restart } => rotation::start(d, old, new, *restart),
        Command::RecordRotatedMembers { pin, members } => {
            Ok(rotation::record_rotated_members(d, pin, members))
        }
        Command::EndRotation { force } => rotation::finish(d, *force),
        Command::SetGossipKeys(keys) => gossip::set_keys(d, keys),
        Command::RecordServerState { id, seen } => gossip::record_server_state(d, *id, *seen),
        Command::RetireServer { id, why } => gossip::retire(d, *id, why),
    }
}

/// Evaluates a command with an optional idempotency key. A repeated request returns the stored
/// reply and changes nothing.
///
/// # Errors
/// Fails if the command is rejected or the key was used for a different request.
pub fn propose(state: &State, proposal: &Proposal, now: TimeMs) -> Result<Changes, Rejection> {
    let Some(key) = &proposal.key else {
        return decide_for(state, &proposal.command, proposal.origin.as_ref(), now);
    };
    if let Some(reply) = stored_reply(state, key, now)? {
        return Ok(Changes {
            changes: Vec::new(),
            actions: Vec::new(),
            reply,
        });
    }
    let origin = proposal.origin.as_ref();
    let mut decided = decide_for(state, &proposal.command, origin, now)?;
    if state.keys.len() >= KEYS_MAX
        && let Some(largest) = state
            .index
            .keys_by_caller
            .values()
            .max_by_key(|keys| keys.len())
        && let Some((_, oldest)) = largest.first()
    {
        decided.changes.push(Change::KeyRemoved(Arc::clone(oldest)));
    }
    let record = KeyRecord {
        digest: key.request_digest,
        reply: decided.reply.clone(),
        expires: now.after(IDEMPOTENCY_KEY_TTL),
    };
    decided
        .changes
        .push(Change::Key(Arc::clone(&key.key), record));
    Ok(decided)
}

/// Returns the stored reply if a request with this key was already applied.
///
/// # Errors
/// Fails if the key has an invalid length or was used for a different request.
pub fn stored_reply(
    state: &State,
    key: &IdempotencyKey,
    now: TimeMs,
) -> Result<Option<Reply>, Rejection> {
    if key.key.is_empty() || key.key.len() > KEY_LEN_MAX {
        return Err(Rejection::new(
            Reason::Invalid,
            format!("an idempotency key must be 1 to {KEY_LEN_MAX} bytes long"),
        ));
    }
    match state.keys.get(&key.key).filter(|k| k.expires > now) {
        None => Ok(None),
        Some(known) if known.digest == key.request_digest => Ok(Some(known.reply.clone())),
        Some(_) => Err(Rejection::new(
            Reason::KeyReused,
            "this idempotency key was already used for a different request; use a new key for a new request",
        )),
    }
}
