//! Measures a run's CPU time, memory and processes, from its cgroup where it has one.

use prism_runtime::{RuntimeError, Usage};
use prism_types::RunId;

use super::state::Supervisor;
use crate::procfs;

impl Supervisor {
    pub(super) fn usage(&mut self, id: &RunId) -> Result<Usage, RuntimeError> {
        let index = self.by_id.get(id).copied().unwrap_or(usize::MAX);
        let run = self.running_run(id)?;
        let (pid, finished_cpu_us, is_instance) = (run.pid, run.exec_cpu_us, run.is_instance());
        let group = run
            .slot
            .as_ref()
            .and_then(|slot| Some(slot.group.as_ref()?.name.clone()));
        let is_held = run.hold.is_some();
        let has_init = self.has_init(index);
        let (pids, memory) = match self.cgroup_driver.as_deref().zip(group) {
            Some((driver, name)) => {
                let all = driver.processes(&name).into_iter().map(i32::unsigned_abs);
                // Prism's init process does not count as part of the run.
                let pids = Vec::from_iter(all.filter(|it| !has_init || *it != pid));
                let held = is_held.then(|| driver.paging(&name)).flatten();
                let memory = held.map_or_else(|| driver.usage(&name).memory, |it| it.unreclaimable);
                (pids, Some(memory))
            }
            None => (self.process_tree(index, pid), None),
        };
        let count = u32::try_from(pids.len()).unwrap_or(u32::MAX);
        let run = self.runs[index].as_ref();
        let counted = run.and_then(|run| self.cgroup_cpu_us(run));
        // A counter that stands at zero may belong to a cgroup that the run has not joined.
        if let Some((cpu_us, memory)) = counted.filter(|it| *it > 0).zip(memory) {
            return Ok(Usage {
                cpu_us: cpu_us.max(finished_cpu_us),
                memory,
                pids: count,
            });
        }
        let per_process = pids.into_iter().map(procfs::usage);
        let (mut cpu_us, resident) = per_process.fold((0, 0), |a, b| (a.0 + b.0, a.1 + b.1));
        if is_instance && has_init {
            // Includes the background processes that init has reaped.
            cpu_us += procfs::usage(pid).0;
        }
        Ok(Usage {
            cpu_us: finished_cpu_us + cpu_us,
            memory: memory.unwrap_or(resident),
            pids: count,
        })
    }

    /// The processes of a run without a cgroup, including those of its commands.
    fn process_tree(&self, index: usize, pid: u32) -> Vec<u32> {
        let mut pids = procfs::descendants(pid);
        if !self.has_init(index) {
            pids.push(pid);
        }
        for program in self.commands_in(index) {
            let first = self.runs[program].as_ref().map_or(0, |run| run.pid);
            if first != 0 {
                pids.push(first);
                pids.extend(procfs::descendants(first));
            }
        }
        pids
    }
}
