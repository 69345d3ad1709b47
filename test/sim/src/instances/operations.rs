//! Carries out the instance manager's operations and probes on the fake driver.

use prism_driver::{DiskSource, Driver, DriverResult, LogTarget, StagedInstance};
use prism_driver_kit::poll_once;
use prism_lifecycle::{Effect, Input, SavedInstance, StartRequest};
use prism_types::{Health, InstanceId};

use super::NodeStep;
use crate::sim::Sim;
use crate::worker::Worker;

impl Worker {
    pub(super) fn perform(&mut self, sim: &mut Sim, effect: Effect) {
        self.sync_time(sim);
        let (id, name, result) = match effect {
            Effect::Start(request) => (
                request.id,
                "instance.start",
                self.start_instance(sim, &request),
            ),
            Effect::Stop { id, grace } => {
                let status = self
                    .instances
                    .journal
                    .get(&id)
                    .and_then(SavedInstance::status);
                if status.is_some_and(|status| status.health == Health::Unhealthy) {
                    sim.sometimes("a health check stopped an instance");
                }
                (
                    id,
                    "instance.stop",
                    poll_once(self.instances.driver.stop(id, grace)),
                )
            }
            Effect::Release(id) => (
                id,
                "instance.release",
                poll_once(self.instances.driver.release(id)),
            ),
            Effect::Destroy(id) => {
                sim.sometimes("an instance was destroyed");
                (
                    id,
                    "instance.destroy",
                    poll_once(self.instances.driver.destroy(id)),
                )
            }
            Effect::Probe { id, token, .. } => return self.probe_instance(sim, id, token),
            // `CancelStart` is only a hint, and `RemoveOrphan` violates an invariant.
            _ => return,
        };
        sim.note(
            name,
            [
                u64::from(self.no),
                (id.0.0 & 0xffff) as u64,
                u64::from(result.is_ok()),
            ],
        );
        if result.is_err() {
            sim.sometimes("a driver call failed");
        }
        let held = self.instances.disks.check(id, &self.instances.host);
        sim.check("a_stopped_instance_keeps_its_disk", held);
        let result = result.map_err(|error| error.to_string());
        self.schedule_soon(sim, NodeStep::Deliver(Input::Completed { id, result }));
        self.schedule_soon(sim, NodeStep::ReadEvents);
    }

    fn start_instance(&mut self, sim: &mut Sim, request: &StartRequest) -> DriverResult<()> {
        let id = request.id;
        let disk = if request.fresh {
            DiskSource::Empty
        } else {
            DiskSource::Existing
        };
        // The simulated programs print nothing.
        let staged = StagedInstance::new(
            disk,
            LogTarget {
                dir: Default::default(),
                max_bytes: 0,
            },
        );
        let pinned_image = poll_once(self.instances.driver.prepare(id, &request.spec, &staged))?;
        self.step_instances(sim, Input::Prepared { id, pinned_image });
        poll_once(self.instances.driver.start(id, request.generation))?;
        if request.spec.is_sandbox() && self.instances.host.run_count(id) > 1 {
            sim.sometimes("a sandbox started again on its disk");
        }
        Ok(())
    }

    fn probe_instance(&mut self, sim: &mut Sim, id: InstanceId, token: u64) {
        let result = match self.instances.host.is_healthy(id) {
            true => Ok(()),
            false => Err("connection refused".to_owned()),
        };
        self.step_instances(sim, Input::Probed { id, token, result });
    }
}
