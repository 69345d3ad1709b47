//! Divides this machine's memory among a user's concurrent local runs. Each records its reservation, and the
//! next uses the remainder.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, SystemTime};

use prism_types::{Bytes, Resources};

use crate::demand::RunDemand;
use crate::directory::RunDir;
use crate::units;

/// File that records a run's reserved memory and its host.
pub(crate) const RESERVED_FILE: &str = "memory";
/// File that records the memory that a waiting run needs for one task, and its host.
pub(crate) const NEEDED_FILE: &str = "needs";
/// Interval between checks for memory released by other runs.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Identifies this machine or container. Others may share the home directory but have their own memory.
fn host_identity() -> String {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let container = std::fs::read_link("/proc/self/ns/pid").unwrap_or_default();
    // Containers that share a PID namespace still have separate cgroups, which each sees as its root.
    let group = ["/sys/fs/cgroup/memory", "/sys/fs/cgroup"]
        .into_iter()
        .find_map(|dir| std::fs::metadata(dir).ok())
        .map_or(0, |found| found.ino());
    format!("{} {} {group}", boot.trim(), container.display())
}

/// Another local run that is active or waiting.
struct ConcurrentRun {
    name: String,
    arrived_at: Option<SystemTime>,
    reserved: u64,
    needed: u64,
}

impl RunDir {
    /// Waits until other runs leave enough memory for one task, then reserves as much as this run
    /// can use. Returns the capacity available to the run. The reservation ends when the run stops.
    pub async fn reserve_share(
        &self,
        demand: &RunDemand<'_>,
        machine: Resources,
        report: impl Fn(&str),
    ) -> Resources {
        let mut reported = Vec::new();
        loop {
            let (free, others) = match self.try_reserve_share(demand, &machine) {
                Ok(share) => return share,
                Err(why) => why,
            };
            if reported.is_empty() {
                // On failure, later runs may overtake this one.
                let _ = std::fs::write(
                    self.dir.join(NEEDED_FILE),
                    format!("{} {}", demand.largest_task_memory().0, host_identity()),
                );
            }
            if std::mem::replace(&mut reported, others.clone()) != others {
                report(&format!(
                    "waiting for memory: a task requests {}, and other runs leave {} of this machine's memory ({})",
                    units::size(demand.largest_task_memory().0),
                    units::size(free.0),
                    others.join(", "),
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Tries once to reserve memory. On failure, returns the free memory and the names of the blocking runs.
    pub(crate) fn try_reserve_share(
        &self,
        demand: &RunDemand<'_>,
        machine: &Resources,
    ) -> Result<Resources, (Bytes, Vec<String>)> {
        // Serialize concurrent reservations. If locking fails, proceed without coordination.
        let lock_file = File::create(self.root.join("memory.lock"));
        let _lock = lock_file.and_then(|lock_file| lock_file.lock().map(|()| lock_file));
        let (host, parent_job) = (host_identity(), std::env::var("PRISM_JOB_ID").ok());
        let others = self.concurrent_runs(&host, parent_job.as_deref());
        let reserved_since = |when| {
            others
                .iter()
                .filter(|other| other.arrived_at >= when)
                .fold(0u64, |sum, other| sum.saturating_add(other.reserved))
        };
        // Later arrivals must leave room for a waiting run. A run started from a task is exempt,
        // because that task already holds memory.
        let is_ahead = |other: &&ConcurrentRun| {
            other.needed > 0 && other.arrived_at < self.arrived_at() && parent_job.is_none()
        };
        let set_aside = others.iter().filter(is_ahead).map(|other| {
            other
                .needed
                .saturating_add(reserved_since(other.arrived_at))
        });
        let reserved = set_aside.fold(reserved_since(None), u64::max);
        let free = Bytes(machine.memory.0.saturating_sub(reserved));
        if free < demand.largest_task_memory() && reserved > 0 {
            let blockers = others
                .iter()
                .filter(|other| other.reserved > 0 || is_ahead(other));
            return Err((free, blockers.map(|other| other.name.clone()).collect()));
        }
        // The file exists only if this run had to wait.
        let _ = std::fs::remove_file(self.dir.join(NEEDED_FILE));
        let share = demand
            .peak_memory(&Resources {
                memory: free,
                ..*machine
            })
            .min(free);
        let _ = std::fs::write(self.dir.join(RESERVED_FILE), format!("{} {host}", share.0));
        Ok(Resources {
            memory: free,
            ..*machine
        })
    }

    fn arrived_at(&self) -> Option<SystemTime> {
        self.dir
            .join(crate::claim::RUNNING_FILE)
            .metadata()
            .ok()?
            .modified()
            .ok()
    }

    /// Reads the byte count from a reservation file. Returns 0 if the file belongs to another host.
    fn recorded_bytes(&self, file: &str, host: &str) -> u64 {
        let text = std::fs::read_to_string(self.dir.join(file)).unwrap_or_default();
        let (bytes, recorded_host) = text.trim().split_once(' ').unwrap_or((text.trim(), host));
        bytes
            .parse()
            .ok()
            .filter(|_| recorded_host == host)
            .unwrap_or(0)
    }

    /// Lists the other active runs. Excludes the parent run whose task started this one, because
    /// waiting for it would deadlock.
    fn concurrent_runs(&self, host: &str, parent_job: Option<&str>) -> Vec<ConcurrentRun> {
        let entries = std::fs::read_dir(&self.root)
            .into_iter()
            .flatten()
            .flatten();
        entries
            .map(|entry| Self {
                root: self.root.clone(),
                dir: entry.path(),
            })
            .filter(|other| other.dir != self.dir && other.is_running())
            .filter(|other| other.job().is_none_or(|(id, _)| Some(&*id) != parent_job))
            .filter(|other| {
                !(other.is_pipeline() && parent_job.is_some_and(|id| other.has_earlier_job(id)))
            })
            .map(|other| ConcurrentRun {
                name: other
                    .job()
                    .map_or("a run that is starting".to_owned(), |(_, name)| name),
                arrived_at: other.arrived_at(),
                reserved: other.recorded_bytes(RESERVED_FILE, host),
                needed: other
                    .suspended_holder()
                    .map_or(other.recorded_bytes(NEEDED_FILE, host), |_| 0),
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use prism_spec::JobSpec;

    use super::*;

    fn tasks(spec: &JobSpec, left: u32) -> RunDemand<'_> {
        let mut demand = RunDemand::of_job(spec);
        demand.set_tasks_left(|_| Some(left));
        demand
    }

    fn spec(text: &str) -> JobSpec {
        let document = prism_spec::parse_file("a.yaml", text.as_bytes()).unwrap();
        document.resolve(Default::default()).unwrap().spec
    }

    fn machine() -> Resources {
        Resources {
            cpu: prism_types::MilliCpu(2_000),
            memory: Bytes::mib(1_000),
            disk: Bytes::mib(1_000),
            gpu: Default::default(),
        }
    }

    fn locked(root: &std::path::Path, digest: &str) -> (RunDir, File) {
        let run_dir = RunDir::under(root.to_owned(), digest);
        let lock = run_dir.mark_running().unwrap().unwrap();
        (run_dir, lock)
    }

    #[test]
    fn a_run_reserves_memory_for_its_concurrent_tasks() {
        let peak_mib = |text: &str| RunDemand::of_job(&spec(text)).peak_memory(&machine()).0 >> 20;
        assert_eq!(peak_mib("job: a\ncommand: [x]\narray: 9\n"), 512);
        assert_eq!(
            peak_mib("job: a\ncommand: [x]\narray: 9\nconcurrency: 1\n"),
            256
        );
        assert_eq!(
            peak_mib("job: a\ncommand: [x]\nresources: {memory: 900Mi}\narray: 2\n"),
            900
        );
    }

    #[test]
    fn the_last_task_of_a_list_leaves_room_for_others() {
        let root = tempfile::tempdir().unwrap();
        let (first, _first) = locked(root.path(), "aaaa");
        let (second, _second) = locked(root.path(), "bbbb");
        let list = spec("job: a\ncommand: [x]\nresources: {memory: 400Mi}\narray: 4\n");
        first
            .try_reserve_share(&tasks(&list, 4), &machine())
            .unwrap();
        assert!(
            second
                .try_reserve_share(&tasks(&list, 4), &machine())
                .is_err()
        );
        first
            .try_reserve_share(&tasks(&list, 1), &machine())
            .unwrap();
        assert!(
            second
                .try_reserve_share(&tasks(&list, 4), &machine())
                .is_ok()
        );
        assert_eq!(
            second.recorded_bytes(RESERVED_FILE, &host_identity()),
            400 << 20,
            "whole tasks"
        );
    }

    #[tokio::test]
    async fn a_waiting_run_is_overtaken_only_by_runs_that_cannot_delay_it() {
        let root = tempfile::tempdir().unwrap();
        let runs = [1, 2, 3, 4].map(|n| {
            let (run_dir, lock) = locked(root.path(), &n.to_string());
            lock.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(n))
                .unwrap();
            (run_dir, lock)
        });
        let [first, large, small, late] = runs;
        let job_with_mib = |mib: u32| {
            spec(&format!(
                "job: a\ncommand: [x]\nresources: {{memory: {mib}Mi}}\n"
            ))
        };
        first
            .0
            .try_reserve_share(&tasks(&job_with_mib(400), 1), &machine())
            .unwrap();
        let waited = futures::FutureExt::now_or_never(large.0.reserve_share(
            &tasks(&job_with_mib(700), 1),
            machine(),
            |_| (),
        ));
        assert_eq!(waited, None);
        assert!(
            small
                .0
                .try_reserve_share(&tasks(&job_with_mib(200), 1), &machine())
                .is_ok()
        );
        assert!(
            late.0
                .try_reserve_share(&tasks(&job_with_mib(200), 1), &machine())
                .is_err()
        );
        first.1.unlock().unwrap();
        assert!(
            large
                .0
                .try_reserve_share(&tasks(&job_with_mib(700), 1), &machine())
                .is_ok()
        );
    }

    #[test]
    fn a_reservation_lasts_until_its_run_finishes() {
        let root = tempfile::tempdir().unwrap();
        let (first, lock) = locked(root.path(), "aaaa");
        let (second, _lock) = locked(root.path(), "bbbb");
        let large = spec("job: a\ncommand: [x]\nresources: {memory: 600Mi}\narray: 2\n");
        let small = spec("job: a\ncommand: [x]\n");
        assert_eq!(
            first
                .try_reserve_share(&tasks(&large, 2), &machine())
                .unwrap(),
            machine()
        );
        let remaining = second
            .try_reserve_share(&tasks(&small, 1), &machine())
            .unwrap();
        assert_eq!(remaining.memory, Bytes::mib(400));
        assert!(
            second
                .try_reserve_share(&tasks(&large, 2), &machine())
                .is_err()
        );
        drop(lock);
        assert!(
            second
                .try_reserve_share(&tasks(&large, 2), &machine())
                .is_ok()
        );
    }
}
