//! Announces a committed round to its callers, to waiting tasks and to workers.

use std::sync::atomic::Ordering;

use prism_state::{
    AgentStateChange, Change, ClusterChange, InstanceChange, JobChange, Parent, PipelineChange,
    ScheduleRecordChange, WorkloadRecordChange,
};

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
        self.deliver(deliveries.before_responses).await;
        for (request, reply) in requests.zip(round.answers) {
            // The caller may have stopped waiting, which does not affect the decision.
            let _ = request.reply_to.send(reply);
        }
        if !round.changes.is_empty() {
            self.wake_waiters(&round.changes);
        }
        for change in &round.changes {
            if let Change::Cluster(ClusterChange::MemberRemoved(node)) = change {
                self.dismiss_if_borrowed(*node);
            }
        }
        if round.releases_volumes {
            self.shared.volumes_released.notify_one();
        }
        self.deliver(deliveries.after_responses).await;
        for job in round.finished_jobs {
            self.notify_job_finished(job);
            self.remove_scratch_volumes(job).await;
        }
    }

    fn wake_waiters(&self, changes: &[Change]) {
        self.shared.changed.send_modify(|n| *n += 1);
        for change in changes {
            match change {
                Change::Instance(InstanceChange::Put(record)) => {
                    self.shared.waits.changed(record.id.0);
                    if let Parent::Workload { id, .. } = record.parent {
                        self.shared.waits.changed(id.0);
                    }
                    if record.is_set_aside && record.state.is_final() && !record.is_deleted() {
                        self.shared.replica_stopped.notify_one();
                    }
                }
                Change::Instance(InstanceChange::Removed(id)) => self.shared.waits.changed(id.0),
                Change::Workload(WorkloadRecordChange::Put(record)) => {
                    self.shared.waits.changed(record.id.0)
                }
                Change::Workload(WorkloadRecordChange::Removed(id)) => {
                    self.shared.waits.changed(id.0);
                    self.shared.revisions_changed.notify_one();
                }
                Change::Schedule(ScheduleRecordChange::Put(record)) => {
                    self.hold_scheduled_run(record)
                }
                Change::Workload(WorkloadRecordChange::Revision(..))
                | Change::Workload(WorkloadRecordChange::RevisionRemoved(..))
                | Change::Agent(AgentStateChange::Program(..))
                | Change::Agent(AgentStateChange::ProgramRemoved(_))
                | Change::Schedule(ScheduleRecordChange::Spec(..))
                | Change::Schedule(ScheduleRecordChange::Removed(_)) => {
                    self.shared.revisions_changed.notify_one();
                }
                Change::Pipeline(PipelineChange::Put(run)) => self.shared.waits.changed(run.id.0),
                Change::Pipeline(PipelineChange::Spec(..) | PipelineChange::SpecRemoved(..)) => {
                    self.shared.waits.changed(crate::waits::active_runs_key());
                    self.shared.revisions_changed.notify_one();
                }
                Change::Build(prism_state::BuildChange::Put(record)) => {
                    self.shared.waits.changed(record.id)
                }
                Change::Image(_)
                | Change::Cluster(ClusterChange::Node(_) | ClusterChange::NodeRemoved(_)) => {
                    self.shared.images.changed.notify_one()
                }
                Change::Job(JobChange::Put(record)) => self.shared.waits.changed(record.id.0),
                Change::Cluster(ClusterChange::Denied(_))
                | Change::Cluster(ClusterChange::DeniedRemoved(_))
                | Change::Cluster(ClusterChange::Member(_))
                | Change::Cluster(ClusterChange::MemberRemoved(_))
                | Change::Cluster(ClusterChange::Server(_))
                | Change::Cluster(ClusterChange::Rotation(_))
                | Change::Cluster(ClusterChange::Gossip(_)) => {
                    self.shared.admission.send_modify(|n| *n += 1);
                }
                _ => {}
            }
        }
    }
}
