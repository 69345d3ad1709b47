//! Carries out the instance manager's operations and probes on the fake driver.

use prism_driver::{DiskSource, Driver, DriverResult, LogTarget, StagedInstance};
use prism_driver_kit::poll_once;
use prism_lifecycle::{Effect, Input, PortScan, SavedInstance, StartRequest};
use prism_types::{Health, InstanceId, Millis, PortStatus};

use super::NodeStep;
use super::specs::{HOOK_FAILS, HOOK_SUCCEEDS, TestImage};
use crate::sim::{Sim, Timer};
use crate::worker::Worker;

impl Worker {
    pub(super) fn perform(&mut self, sim: &mut Sim, effect: Effect) {
        self.sync_time(sim);
        let (id, name, result) = match effect {
            Effect::Start(request) if !self.pull_image(&request) => {
                let failed = Input::PullFailed {
                    id: request.id,
                    error: "no such image".to_owned(),
                };
                return self.schedule_soon(sim, NodeStep::Deliver(failed));
            }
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
            Effect::SetPaused(id, paused) => (id, "instance.pause", self.set_paused(id, paused)),
            Effect::Probe { id, token, .. } => return self.probe_instance(sim, id, token),
            Effect::ScanPorts { id, token, .. } => return self.scan_ports(sim, id, token),
            Effect::RemoveOrphan(id) => return self.remove_orphan(id),
            // `CancelStart` is only a hint.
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

    fn set_paused(&self, id: InstanceId, paused: bool) -> DriverResult<()> {
        let facet = self
            .instances
            .driver
            .pausing()
            .expect("the fake driver can pause");
        match paused {
            true => facet.pause(id),
            false => facet.resume(id),
        }
    }

    fn pull_image(&self, request: &StartRequest) -> bool {
        TestImage::of(&request.spec) != TestImage::Missing
            && poll_once(self.instances.driver.fetch_image(&request.spec)).is_ok()
    }

    fn remove_orphan(&self, id: InstanceId) {
        let driver = &self.instances.driver;
        let _next_inventory_retries =
            poll_once(driver.stop(id, Millis(0))).and_then(|()| poll_once(driver.release(id)));
    }

    /// Gives a new run the behaviour of its image or hook. Its exit needs no daemon.
    fn run_program(&self, sim: &mut Sim, request: &StartRequest) {
        let (id, spec, host) = (request.id, &request.spec, &self.instances.host);
        if spec.has_node_data() {
            sim.sometimes("a program started on a writable volume");
        }
        let (code, longest) = match (spec.main_command().concat().as_str(), TestImage::of(spec)) {
            (HOOK_SUCCEEDS, _) => (0, 2_000),
            (HOOK_FAILS, _) => (1, 2_000),
            (_, TestImage::Crashing) => (1, 300),
            (_, TestImage::Unhealthy) => return host.make_unhealthy(id),
            _ => return,
        };
        let exit = Timer::ProgramExit(id, host.run_count(id), code);
        let wait = sim.instance_rng.within(1, longest);
        sim.timer(self.addr(), self.boot, wait, exit);
    }

    pub(crate) fn on_program_exit(&self, sim: &mut Sim, id: InstanceId, run: u32, code: i32) {
        if self.instances.host.run_count(id) == run {
            self.change_host(sim, |host| host.exit(id, code));
        }
    }

    fn start_instance(&mut self, sim: &mut Sim, request: &StartRequest) -> DriverResult<()> {
        if request.spec.fetch_only {
            sim.sometimes("an image was prefetched");
            return Ok(());
        }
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
        match &request.spec.agent {
            Some(identity) => self.start_agent(sim, id, identity),
            None => self.run_program(sim, request),
        }
        if request.spec.is_sandbox() && self.instances.host.run_count(id) > 1 {
            sim.sometimes("a sandbox started again on its disk");
        }
        Ok(())
    }

    /// A healthy program listens on all of its declared ports.
    fn scan_ports(&mut self, sim: &mut Sim, id: InstanceId, token: u64) {
        let Some(record) = self.instances.manager.record(id) else {
            return;
        };
        let declared = record.spec.service.ports.iter().map(|port| port.port);
        let (open, closed) = declared.partition(|_| self.instances.host.is_healthy(id));
        let scan = PortScan::Found(PortStatus {
            open,
            closed,
            ..PortStatus::default()
        });
        self.step_instances(sim, Input::PortsScanned { id, token, scan });
    }

    fn probe_instance(&mut self, sim: &mut Sim, id: InstanceId, token: u64) {
        let result = match self.instances.host.is_healthy(id) {
            true => Ok(()),
            false => Err("connection refused".to_owned()),
        };
        self.step_instances(sim, Input::Probed { id, token, result });
    }
}
