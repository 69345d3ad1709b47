//! Applies a scheduling plan. The scheduler saw an older state, so each placement is checked again and dropped if
//! invalid.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_spec::PointChooser;
use prism_types::{InstanceId, InstanceState, JobState, NodeId, TaskState};

use super::job_draft::JobDraft;
use crate::decide::draft::ChangeBuilder;
use crate::instances::decide::reservation;
use crate::{
    Action, AllowanceCheck, DataFormat, InstanceRecord, Node, NodeAffinity, Placement, Plan, Reply,
    Subject, infeasible_reason, instance_mismatch,
};

/// Maximum number of tasks assigned to one node.
const NODE_TASKS_MAX: u32 = 1_000_000;

pub(crate) fn assign(d: &mut ChangeBuilder<'_>, plan: &Plan) -> Reply {
    let (mut accepted, mut dropped) = (0, 0);
    // Tasks added to each node by this plan.
    let mut added: BTreeMap<NodeId, u32> = BTreeMap::new();
    for placement in &plan.placements {
        let assigned = place(d, placement, &mut added);
        accepted += assigned;
        dropped += u32::try_from(placement.tasks.len()).unwrap_or(u32::MAX) - assigned;
    }
    let mut started = BTreeSet::new();
    for (id, node) in &plan.instances {
        let note = plan.instance_notes.get(id).map_or("", String::as_str);
        let placed = !started.contains(id) && place_instance(d, *id, *node, note);
        if placed {
            started.insert(*id);
        }
        accepted += u32::from(placed);
        dropped += u32::from(!placed);
    }
    let state = d.state;
    if state.has_allowances() {
        crate::allowances::services::admit(
            d,
            &mut started.iter().filter_map(|id| state.instance(*id)),
        );
    }
    for (job, node) in &plan.recalls {
        let (job, node) = (*job, *node);
        d.actions.push(Action::Recall { node, job });
    }
    for preemption in &plan.preemptions {
        super::preempt::preempt(d, preemption);
    }
    Reply::Assigned { accepted, dropped }
}

fn schedulable_node<'a>(d: &ChangeBuilder<'a>, id: NodeId) -> Option<&'a Node> {
    d.state.nodes.get(&id).filter(|n| n.is_schedulable())
}

/// Applies one placement, and returns the number of tasks assigned.
fn place(d: &mut ChangeBuilder<'_>, p: &Placement, added: &mut BTreeMap<NodeId, u32>) -> u32 {
    let Some(node) = schedulable_node(d, p.node) else {
        return 0;
    };
    let no = node.record.no;
    let free = node.record.capacity.minus(&d.reserved(node), 1);
    let on_node = added.entry(p.node).or_default();
    let Some(job) = d
        .job(p.job)
        .filter(|j| j.is_schedulable() && !j.job.exceeds_concurrency())
    else {
        return 0;
    };
    let (spec, per_task) = (&job.job.spec, job.task_resources());
    if infeasible_reason(&node.record, spec).is_some() {
        return 0;
    }
    let before = job.slots_on(no);
    let extra_slots = p.slots.saturating_sub(before).min(job.slots_left());
    let extra_slots = per_task.times_in(&free, extra_slots);
    let spec = Arc::clone(spec);
    if d.state
        .workload_port(p.node, &spec.attached.publish)
        .is_some()
        || d.state.mounts_held_volume(&spec.attached)
    {
        return 0;
    }
    let extra_slots = d.quota_slots(&spec.namespace, &per_task, extra_slots);
    let Some(job) = d.job(p.job) else { return 0 };
    let slots_max = before + extra_slots;
    if slots_max == 0 {
        return 0;
    }
    let mut tasks = Vec::with_capacity(p.tasks.len());
    for index in &p.tasks {
        let Some(cell) = job.cell(*index) else {
            continue;
        };
        let below_limit = node.tasks + *on_node < NODE_TASKS_MAX;
        let is_ready = cell.state == TaskState::Queued && job.is_unblocked(*index) && below_limit;
        if is_ready && !job.job.first_ran_on(*index, &node.record) {
            let cell = cell.assigned(no);
            job.set(*index, cell);
            tasks.push((*index, cell.attempt));
            *on_node += 1;
        }
    }
    choose_points(job, &tasks);
    let slots = slots_max.min(job.placed_on(no)).max(before);
    d.set_slots(p.job, no, slots);
    let assigned = u32::try_from(tasks.len()).unwrap_or(u32::MAX);
    if assigned > 0 {
        d.take_ports(node, p.job.0, &spec.attached.publish);
        mark_running(d, p);
        d.actions.push(Action::Assign {
            node: p.node,
            job: p.job,
            slots,
            tasks,
        });
    } else if slots != before {
        d.actions.push(Action::SetSlots {
            node: p.node,
            job: p.job,
            slots,
        });
    }
    assigned
}

/// An adaptive search chooses each point as late as possible, at assignment. Retries reuse the point.
fn choose_points(job: &mut JobDraft<'_>, tasks: &[(u32, u32)]) {
    let (Some(work), Some(stored)) = (job.job.spec.sweep(), job.job.sweep()) else {
        return;
    };
    let beams = stored.beams().iter().chain(&job.beams);
    let history = beams.filter_map(|(index, beam)| Some((*index, beam.chosen.clone()?)));
    let Some(mut chooser) = PointChooser::new(work, history) else {
        return;
    };
    for (index, _) in tasks {
        if job.beam(*index).is_none_or(|beam| beam.chosen.is_none())
            && let Some(chosen) = chooser.choose(*index)
        {
            job.beam_mut(*index).chosen = Some(chosen);
        }
    }
}

fn mark_running(d: &mut ChangeBuilder<'_>, p: &Placement) {
    let now = d.now;
    let Some(job) = d.job(p.job) else { return };
    if job.record().state == JobState::Queued {
        let record = job.record_mut();
        record.state = JobState::Running;
        record.started.get_or_insert(now);
        let message = "first tasks scheduled".to_owned();
        d.event("job.running", Subject::Job(p.job), None, message);
    }
}

fn place_instance(d: &mut ChangeBuilder<'_>, id: InstanceId, node: NodeId, note: &str) -> bool {
    let instance = d.state.instances.get(&id);
    if let Some(sandbox) = instance.filter(|it| it.is_waking()) {
        return reservation::restore(d, sandbox, node);
    }
    let Some(instance) = instance.filter(|s| s.state == InstanceState::Pending) else {
        return false;
    };
    let needs_other =
        matches!(instance.affinity, Some(NodeAffinity::Required(required)) if required != node);
    let is_held = AllowanceCheck::new(d.state).holds_instance(instance);
    !needs_other && !is_held && start_instance(d, instance, node, note).is_ok()
}

/// Starts an instance on a node, or returns why the node cannot run it.
pub(crate) fn start_instance(
    d: &mut ChangeBuilder<'_>,
    instance: &InstanceRecord,
    node_id: NodeId,
    note: &str,
) -> Result<(), String> {
    let (id, spec) = (instance.id, &instance.spec);
    let node = schedulable_node(d, node_id).ok_or("is unavailable, cordoned or drained")?;
    if let Some(why) = instance_mismatch(&node.record, spec) {
        return Err(why.message);
    }
    if let Some(operation) = d.state.holding_operation(instance) {
        return Err(format!(
            "cannot start it during the {}",
            operation.describe()
        ));
    }
    let workload_port = d.state.workload_port(node_id, &spec.attached.publish);
    if let Some(port) = d.taken_port(node, &spec.attached.publish).or(workload_port) {
        return Err(format!("already publishes port {}", port.outside.port()));
    }
    let needed = node.record.reservation(spec);
    let reserved = d.reserved(node).plus(&needed, 1);
    if !reserved.fits(&node.record.capacity) || !spec.resources.fits(&node.record.capacity) {
        let lacking = if reserved.gpu > node.record.capacity.gpu {
            "free gpu"
        } else {
            "capacity"
        };
        return Err(format!("has no {lacking} for it"));
    }
    // A restarted instance's retained files already count against the quota.
    let mut charge = spec.charged();
    charge.disk.0 -= d.state.instance(id).map_or(0, |known| known.kept_disk().0);
    if !d.quota_allows(&spec.namespace, &charge) {
        return Err(format!(
            "cannot run it because the quota of namespace {} is exhausted",
            spec.namespace
        ));
    }
    d.use_resources(&spec.namespace, &charge);
    d.set_reserved(node, reserved);
    d.take_ports(node, id.0, &spec.attached.publish);
    let record = InstanceRecord {
        spec: reservation::with_memory(spec, needed.memory),
        state: InstanceState::Starting,
        node: Some(node_id),
        disk_node: None,
        placement_note: match d.meta.data_format {
            DataFormat::Legacy => String::new(),
            DataFormat::Named | DataFormat::Volumes | DataFormat::Turns => note.to_owned(),
        },
        ..instance.clone()
    };
    crate::instances::decide::instance::send_order(d, &record);
    crate::instances::decide::instance::enter_state(
        d,
        record,
        format!("scheduled on {}", node.record.name),
    );
    Ok(())
}
