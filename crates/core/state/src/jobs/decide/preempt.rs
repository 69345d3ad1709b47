//! Stops tasks to free capacity for work of a higher priority. As in a drain, a task is requeued
//! when its node confirms the stop.

use prism_types::{Reason, TaskState};

use crate::decide::draft::ChangeBuilder;
use crate::{Action, Preemption, Subject};

pub(crate) fn preempt(d: &mut ChangeBuilder<'_>, preemption: &Preemption) {
    let Some(node) = d
        .state
        .node(preemption.node)
        .filter(|node| node.is_schedulable())
    else {
        return;
    };
    let Some(job) = d.job(preemption.job) else {
        return;
    };
    let no = node.record.no;
    let (mut running, mut assigned, mut stopping) = (Vec::new(), Vec::new(), 0);
    for index in job.job.tasks_on(no) {
        let Some(cell) = job.cell(index) else {
            continue;
        };
        if cell.is_preempted() || job.stop_reason(index).is_some() {
            stopping += 1;
        } else if cell.state == TaskState::Running {
            running.push((index, cell));
        } else {
            assigned.push((index, cell));
        }
    }
    let count = preemption
        .tasks
        .min(job.slots_on(no).saturating_sub(stopping));
    // Tasks start in order, so the last ones lose the least work. The first assigned tasks may
    // have started without a report.
    let mut victims = Vec::new();
    for (index, cell) in running
        .into_iter()
        .rev()
        .chain(assigned)
        .take(count as usize)
    {
        job.set(index, cell.preempted());
        victims.push(index);
    }
    if victims.is_empty() {
        return;
    }
    for index in &victims {
        let message = format!(
            "preempted on node {} by {}; it will run again without using a retry",
            node.record.name, preemption.by
        );
        d.event(
            "task.preempted",
            Subject::Task(preemption.job, *index),
            None,
            message,
        );
    }
    // Tasks that wait on the node would otherwise take the freed concurrency slots.
    d.actions.push(Action::Recall {
        node: preemption.node,
        job: preemption.job,
    });
    super::settle::stop(d, preemption.job, victims, Reason::Cancelled);
}
