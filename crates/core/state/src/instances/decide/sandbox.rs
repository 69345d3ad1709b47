//! Handles requests to create, stop, start and delete sandboxes.

use std::sync::Arc;

use prism_spec::{InstanceSpec, SandboxSpec};
use prism_types::{
    DesiredState, EgressRule, FailureCause, InstanceId, InstanceState, Millis, NodeId, NodeState,
    Reason, Rejection, TimeMs,
};

use super::{instance, request_rules};
use crate::decide::draft::ChangeBuilder;
use crate::{
    DataFormat, INSTANCES_MAX, InstanceChange, InstanceRecord, NodeRecord, Parent, Reply, Subject,
};

/// The message of a deleted sandbox.
const DELETED: &str = "deleted by request";

pub(crate) fn create(
    d: &mut ChangeBuilder<'_>,
    id: InstanceId,
    spec: &SandboxSpec,
    pinned_node: Option<NodeId>,
) -> Result<Reply, Rejection> {
    if d.state.instances.contains_key(&id) {
        let message = format!("sandbox {id} already exists");
        return Err(Rejection::new(Reason::Conflict, message));
    }
    d.state.check_placement_support(&spec.attached)?;
    if !prism_types::is_default(&spec.pause) {
        d.state.require_named_format("`pause` settings")?;
    }
    if spec.pause.discard_memory {
        d.state
            .require_format_4("automatic pauses without memory")?;
    }
    if spec.pause.idle.is_some() {
        d.state
            .require_format(DataFormat::Turns, "pauses of idle sandboxes")?;
    }
    // Older servers cannot read the field. A microVM's saved memory depends on whether it has an
    // interface. Without the field, an update is refused with its own error.
    let is_native_format_5 =
        d.state.data_format() >= DataFormat::Turns && !spec.isolation.is_guest();
    let mut spec = InstanceSpec::from(spec);
    spec.attached.network_updates &= is_native_format_5;
    // Until all servers can read the field, a sandbox reserves its limit.
    if !is_native_format_5 && spec.attached.reserve_memory.take().is_some() && !spec.is_guest() {
        spec.requests.memory = spec.resources.memory;
    }
    let spec = Arc::new(spec);
    crate::access::decide::token::check_instance_host_access(d, &spec)?;
    admit(d, &spec)?;
    check_record_limit(d, 1)?;
    let record = instance::pending(d, id, Parent::Sandbox, spec);
    instance::accept(d, record.clone());
    if let Some(node) = pinned_node {
        schedule_on_files_node(d, &record, node)?;
    }
    Ok(Reply::SandboxCreated { id })
}

pub(crate) fn check_record_limit(
    d: &ChangeBuilder<'_>,
    additional: usize,
) -> Result<(), Rejection> {
    if d.state.index.instances.sandbox_count + additional > INSTANCES_MAX {
        return Err(Rejection::retryable(
            Reason::Overloaded,
            format!(
                "the limit of {INSTANCES_MAX} sandboxes has been reached; delete some or try again later"
            ),
        ));
    }
    Ok(())
}

/// Checks that the namespace's quota allows another sandbox and that the name is free.
fn admit(d: &ChangeBuilder<'_>, spec: &InstanceSpec) -> Result<(), Rejection> {
    crate::access::decide::namespace::admit_instance(d.state, spec)?;
    let named = spec
        .name
        .as_ref()
        .and_then(|n| d.state.index.instances.sandbox_by_name.get(n));
    if let Some(other) = named.and_then(|by| by.get(&spec.namespace)) {
        let status = if require_sandbox(d, *other)?.is_parked() {
            "stopped"
        } else {
            "active"
        };
        return Err(Rejection::new(
            Reason::Conflict,
            format!("the name is taken by the {status} sandbox {other}; delete it or use another"),
        ));
    }
    check_count_quota(d, spec, 1)
}

pub(crate) fn check_count_quota(
    d: &ChangeBuilder<'_>,
    spec: &InstanceSpec,
    additional: usize,
) -> Result<(), Rejection> {
    let limit = d
        .state
        .namespace(&spec.namespace)
        .and_then(|namespace| namespace.quota.sandboxes);
    let active = d.state.usage(&spec.namespace).sandboxes;
    if let Some(max) = limit.filter(|max| active as usize + additional > *max as usize) {
        // Released clients match the start of this message.
        return Err(Rejection::retryable(
            Reason::Overloaded,
            format!(
                "quota of namespace {}: sandboxes {active} of {max} in use; delete some or try again later",
                spec.namespace,
            ),
        ).with_cause(FailureCause::QuotaExceeded));
    }
    Ok(())
}

fn schedule_on_files_node(
    d: &mut ChangeBuilder<'_>,
    sandbox: &InstanceRecord,
    node: NodeId,
) -> Result<(), Rejection> {
    crate::AllowanceCheck::admit_sandbox(d, sandbox)?;
    crate::jobs::decide::assign::start_instance(d, sandbox, node, "its files are on this node")
        .map_err(|why| {
            let name = d
                .state
                .nodes
                .get(&node)
                .map_or(node.to_string(), |n| n.record.name.to_string());
            // Retryable, because nodes reconnect and capacity and quota are released.
            Rejection::retryable(
                Reason::WrongState,
                format!("its files are on node {name}, which {why}; nothing was started"),
            )
        })
}

/// Stops a sandbox's processes and retains its files.
pub(crate) fn stop(d: &mut ChangeBuilder<'_>, id: InstanceId) -> Result<Reply, Rejection> {
    let sandbox = require_sandbox(d, id)?;
    match sandbox.state {
        InstanceState::Running => instance::stop(d, sandbox, None, "stopped by request"),
        InstanceState::Pending | InstanceState::Starting => {
            return Err(wrong_state(
                sandbox,
                "only a running sandbox can be stopped",
            ));
        }
        _ => {}
    }
    Ok(Reply::Ok)
}

/// Restarts a sandbox from its retained files. An expired sandbox gets its initial lifetime again.
pub(crate) fn start(d: &mut ChangeBuilder<'_>, id: InstanceId) -> Result<Reply, Rejection> {
    let sandbox = require_sandbox(d, id)?;
    let node = match (sandbox.state, sandbox.node) {
        (InstanceState::Stopping, _) => {
            return Err(wrong_state(sandbox, "start it after it has stopped"));
        }
        (state, _) if !state.is_final() => return Ok(Reply::Ok),
        (_, Some(node)) if sandbox.is_kept() => node,
        _ => return Err(wrong_state(sandbox, "its files no longer exist")),
    };
    let held = crate::access::decide::token::caller_rights(d, &sandbox.spec.namespace);
    crate::AccessNeeds::of_sandbox_use(&sandbox.spec).check(d.state, held)?;
    match sandbox.is_parked() {
        true => {
            crate::access::decide::namespace::admit_instance(d.state, &sandbox.spec).map(drop)?
        }
        false => admit(d, &sandbox.spec)?,
    }
    let expired =
        sandbox.reason == Some(Reason::Expired) || sandbox.expires.is_some_and(|at| at <= d.now);
    let mut restarted = InstanceRecord {
        // Keep `finished` until the sandbox runs: it marks that there are files to retain if this start fails.
        started: None,
        expires: if expired {
            sandbox.spec.timeout.map(|t| d.now.after(t))
        } else {
            sandbox.expires
        },
        reason: None,
        message: String::new(),
        ..instance::with_desired(d, sandbox, DesiredState::Running)
    };
    // A pause that determines how long the files last ends only when the start has succeeded.
    // An older leader would not end it then.
    if sandbox.due() != sandbox.paused_until() || d.meta.data_format < DataFormat::Volumes {
        super::pause::restart_lifetime(&mut restarted, d.now);
    }
    schedule_on_files_node(d, &restarted, node)?;
    Ok(Reply::Ok)
}

pub(crate) fn wrong_state(sandbox: &InstanceRecord, hint: &str) -> Rejection {
    Rejection::new(
        Reason::WrongState,
        format!("sandbox {} is {}; {hint}", sandbox.id, sandbox.state),
    )
}

/// Marks the retained sandbox files on a removed node as lost. Rejects the removal if the node is
/// not offline and holds a sandbox that its owner stopped.
pub(crate) fn release_node_files(
    d: &mut ChangeBuilder<'_>,
    node: &NodeRecord,
) -> Result<(), Rejection> {
    let (state, name) = (d.state, &node.name);
    for sandbox in state
        .instances_kept(node.id)
        .filter_map(|id| state.sandbox(id))
    {
        let id = sandbox.id;
        if sandbox.is_parked() && node.state != NodeState::Offline {
            return Err(Rejection::new(
                Reason::WrongState,
                format!(
                    "node {name} holds the files of the stopped sandbox {id}; copy any files you need, then run: prismctl sandbox rm {id}"
                ),
            ));
        }
        let message = format!("its files were lost when node {name} was removed");
        d.event(
            "sandbox.deleted",
            Subject::Sandbox(id),
            Some(Reason::Lost),
            message.clone(),
        );
        d.push(InstanceChange::Put(InstanceRecord {
            node: None,
            reason: sandbox.reason.or(Some(Reason::Lost)),
            message,
            finished: Some(d.now),
            ..sandbox.clone()
        }));
    }
    Ok(())
}

pub(crate) fn emit_deleted(d: &mut ChangeBuilder<'_>, id: InstanceId) {
    d.event(
        "sandbox.deleted",
        Subject::Sandbox(id),
        None,
        "its files were removed".to_owned(),
    );
}

pub(crate) fn delete(d: &mut ChangeBuilder<'_>, id: InstanceId) -> Result<Reply, Rejection> {
    let sandbox = require_sandbox(d, id)?;
    if sandbox.is_kept() {
        let reason = sandbox.reason.or(Some(Reason::Cancelled));
        emit_deleted(d, id);
        let record = InstanceRecord {
            reason,
            message: DELETED.to_owned(),
            expires: None,
            finished: Some(d.now),
            ..instance::with_desired(d, sandbox, DesiredState::Deleted)
        };
        instance::send_order(d, &record);
        d.push(InstanceChange::Put(record));
    } else if !sandbox.state.is_final() && !sandbox.is_deleted() {
        instance::delete(d, sandbox, Some(Reason::Cancelled), DELETED);
    }
    Ok(Reply::Ok)
}

pub(crate) fn set_timeout(
    d: &mut ChangeBuilder<'_>,
    id: InstanceId,
    until: Option<TimeMs>,
) -> Result<Reply, Rejection> {
    let sandbox = require_sandbox(d, id)?;
    if !is_changeable(sandbox) {
        return Err(wrong_state(sandbox, "its lifetime cannot be extended"));
    }
    let mut record = InstanceRecord {
        expires: until,
        pausing: false,
        ..sandbox.clone()
    };
    if record.pause.is_some() {
        super::pause::stop_lifetime(&mut record, d.now);
    }
    if record != *sandbox {
        d.push(InstanceChange::Put(record));
    }
    Ok(Reply::Ok)
}

pub(crate) fn extend(
    d: &mut ChangeBuilder<'_>,
    id: InstanceId,
    lifetime: Millis,
    renew: bool,
) -> Result<Reply, Rejection> {
    let sandbox = require_sandbox(d, id)?;
    if sandbox.pausing {
        // The node has its order, so an extension could not keep the sandbox running.
        let message = format!("sandbox {id} is pausing because its lifetime expired; try again");
        return Err(Rejection::retryable(Reason::WrongState, message));
    }
    let current = match sandbox.pause {
        Some(pause) if renew && !pause.renewed => Some(d.now),
        Some(pause) => pause.lifetime_left.map(|left| d.now.after(left)),
        None => sandbox.expires,
    };
    let until = current.map(|at| at.max(d.now.after(lifetime)));
    set_timeout(d, id, until)
}

fn is_changeable(sandbox: &InstanceRecord) -> bool {
    sandbox.holds_name() || sandbox.awaits_restart()
}

pub(crate) fn update(
    d: &mut ChangeBuilder<'_>,
    id: InstanceId,
    network: Option<&[EgressRule]>,
    pause_retention: Option<Millis>,
) -> Result<Reply, Rejection> {
    let mut record = require_sandbox(d, id)?.clone();
    d.state.require_named_format("changes to a sandbox")?;
    if !is_changeable(&record) {
        return Err(wrong_state(&record, "its settings cannot be changed"));
    }
    if let Some(rules) = network
        && (!record.state.is_final() || record.pause.is_some())
        && !request_rules::apply_without_restart(&record.spec.attached, rules)
    {
        let hint = "rules with methods or paths apply only from a start, so stop it, change its rules and start it again";
        return Err(wrong_state(&record, hint));
    }
    let spec = Arc::make_mut(&mut record.spec);
    if let Some(rules) = network {
        // Replacing a rule needs the same right as adding it.
        crate::access::decide::token::check_instance_host_access(d, spec)?;
        request_rules::check_secrets_stay_limited(&spec.attached, rules)?;
        spec.attached.network = rules.to_vec();
        let checked = spec.attached.check_model_rules();
        checked.map_err(|why| Rejection::new(Reason::Invalid, why.to_string()))?;
        d.state.check_model_support(&spec.attached)?;
        crate::access::decide::token::check_instance_host_access(d, spec)?;
    }
    if let Some(time) = pause_retention {
        spec.pause.retention = (time.0 > 0).then_some(time);
    }
    instance::store(d, record);
    Ok(Reply::Ok)
}

pub(crate) fn require_sandbox<'a>(
    d: &ChangeBuilder<'a>,
    id: InstanceId,
) -> Result<&'a InstanceRecord, Rejection> {
    let sandbox = d.state.sandbox(id);
    sandbox.ok_or_else(|| Rejection::new(Reason::NotFound, format!("there is no sandbox {id}")))
}
