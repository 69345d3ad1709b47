//! Announces a committed round to its callers, to waiting tasks and to workers.

use std::sync::atomic::Ordering;

use prism_state::{Change, Parent};

use crate::Control;
use crate::handle::Request;
use crate::steps::{Deliveries, RoundOutcome};

impl Control {
    pub(super) async fn announce(
        &self,
        round: RoundOutcome,
        requests: impl Iterator<Item = Request>,
    ) {
        let counters = &self.shared.counters;
        let rejected = round.answers.iter().filter(|a| a.is_err()).count() as u64;
        counters
            .commands
            .fetch_add(round.answers.len() as u64 - rejected, Ordering::Relaxed);
        counters.rejected.fetch_add(rejected, Ordering::Relaxed);
        let deliveries = Deliveries::new(round.actions);
        self.deliver(deliveries.before_answers).await;
        for (request, reply) in requests.zip(round.answers) {
            // The caller may have stopped waiting, which does not affect the decision.
            let _ = request.reply_to.send(reply);
        }
        if !round.changes.is_empty() {
            self.wake_waiters(&round.changes);
        }
        for change in &round.changes {
            if let Change::MemberRemoved(node) = change {
                self.dismiss_if_borrowed(*node);
            }
        }
        if round.releases_volumes {
            self.shared.volumes_released.notify_one();
        }
        self.deliver(deliveries.after_answers).await;
        for job in round.finished_jobs {
            self.notify_job_finished(job);
            self.remove_scratch_volumes(job).await;
        }
    }

    fn wake_waiters(&self, changes: &[Change]) {
        self.shared.changed.send_modify(|n| *n += 1);
        for change in changes {
            match change {
                Change::Instance(record) => {
                    self.shared.waits.changed(record.id.0);
                    if let Parent::Workload { id, .. } = record.parent {
                        self.shared.waits.changed(id.0);
                    }
                }
                Change::InstanceRemoved(id) => self.shared.waits.changed(id.0),
                Change::Workload(record) => self.shared.waits.changed(record.id.0),
                Change::WorkloadRemoved(id) => {
                    self.shared.waits.changed(id.0);
                    self.shared.revisions_changed.notify_one();
                }
                Change::Schedule(record) => self.hold_scheduled_run(record),
                Change::Revision(..)
                | Change::RevisionRemoved(..)
                | Change::AgentProgram(..)
                | Change::AgentProgramRemoved(_)
                | Change::ScheduledSpec(..)
                | Change::ScheduleRemoved(_) => {
                    self.shared.revisions_changed.notify_one();
                }
                Change::Job(record) => self.shared.waits.changed(record.id.0),
                Change::Denied(_)
                | Change::DeniedRemoved(_)
                | Change::Member(_)
                | Change::MemberRemoved(_)
                | Change::Server(_)
                | Change::Rotation(_)
                | Change::Gossip(_) => {
                    self.shared.admission.send_modify(|n| *n += 1);
                }
                _ => {}
            }
        }
    }
}
