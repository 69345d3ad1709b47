//! Starts and deletes the instances that run `RUN` steps.

use std::sync::Arc;

use prism_spec::InstanceSpec;
use prism_types::{DesiredState, Id, InstanceId, NodeState, Reason, Rejection};

use super::decide::require;
use crate::access::decide::namespace::admit_instance;
use crate::access::decide::token::check_instance_host_access;
use crate::decide::draft::ChangeBuilder;
use crate::instances::decide::instance;
use crate::jobs::decide::assign::start_instance;
use crate::{
    AllowanceCheck, BuildChange, BuildRecord, NodeRecord, Parent, Reply, instance_mismatch,
};

pub(super) fn start(
    d: &mut ChangeBuilder<'_>,
    id: Id,
    step: InstanceId,
    spec: &Arc<InstanceSpec>,
) -> Result<Reply, Rejection> {
    let mut build = require(d, id)?;
    if !build.is_active() || build.instance.is_some() {
        let message = format!("build {id} has finished or is running another step");
        return Err(Rejection::new(Reason::WrongState, message));
    }
    // The step has the current rights of the build's creator, and is charged to the same account.
    d.actor.clone_from(&build.owner);
    check_instance_host_access(d, spec)?;
    admit_instance(d.state, spec)?;
    let node = d.require_node(build.node)?;
    check_node(node.record(), spec)?;
    if d.state.has_too_many_builds(node, spec) {
        let message = format!("node {} is busy with other builds", node.record().name);
        return Err(Rejection::retryable(Reason::NoPlacement, message));
    }
    let node = node.record();
    let record = instance::pending(d, step, Parent::Build { id }, Arc::clone(spec));
    AllowanceCheck::admit_sandbox(d, &record)?;
    start_instance(d, &record, node.id, "its build runs on this node").map_err(|why| {
        Rejection::retryable(Reason::NoPlacement, format!("node {} {why}", node.name))
    })?;
    build.instance = Some(step);
    d.push(BuildChange::Put(Box::new(build)));
    Ok(Reply::Ok)
}

/// Refuses a step that would wait in vain.
fn check_node(node: &NodeRecord, spec: &InstanceSpec) -> Result<(), Rejection> {
    let problem = match instance_mismatch(node, spec) {
        Some(mismatch) => mismatch.message,
        None if node.cordoned => "is cordoned; build again to use another node".to_owned(),
        None if node.state == NodeState::Offline => {
            "is offline; build again to use another node".to_owned()
        }
        None => return Ok(()),
    };
    Err(Rejection::new(
        Reason::NoPlacement,
        format!("node {} {problem}", node.name),
    ))
}

pub(super) fn end(d: &mut ChangeBuilder<'_>, id: Id) -> Result<Reply, Rejection> {
    let mut build = require(d, id)?;
    delete_instance(d, &mut build);
    d.push(BuildChange::Put(Box::new(build)));
    Ok(Reply::Ok)
}

pub(super) fn delete_instance(d: &mut ChangeBuilder<'_>, build: &mut BuildRecord) {
    let state = d.state;
    match build.instance.take().and_then(|id| state.instance(id)) {
        // The record stays for a while, so that a disconnected node also learns of the deletion.
        Some(step) if step.state.is_final() => {
            let record = instance::with_desired(d, step, DesiredState::Deleted);
            instance::send_order(d, &record);
            instance::store(d, record);
        }
        Some(step) => instance::delete(d, step, Some(Reason::Cancelled), "its build has finished"),
        None => {}
    }
}
