//! Divides this machine's memory among a user's concurrent local runs. Each records its reservation, and the
//! next uses the remainder.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, SystemTime};

use prism_spec::JobSpec;
use prism_types::{Bytes, Resources};

use crate::directory::RunDir;
use crate::units;

/// Has what a run may use, and where.
pub(crate) const TAKEN: &str = "memory";
/// Has what a run that waits needs for one task, and where.
pub(crate) const NEEDS: &str = "needs";
/// How often it is looked whether another run is over.
const LOOK: Duration = Duration::from_millis(300);

/// What a run may use at most: what as many ask for as can run at once of the tasks that are `left`.
pub(crate) fn wanted(spec: &JobSpec, left: u32, machine: &Resources) -> Bytes {
    let most = left.min(spec.concurrency.unwrap_or(u32::MAX));
    let each = spec.reserves();
    let at_once = each.times_in(machine, most.max(1));
    Bytes(each.memory.0.saturating_mul(u64::from(at_once.max(1)))).max(largest(spec))
}

/// The memory of its largest task.
fn largest(spec: &JobSpec) -> Bytes {
    let aggregate = spec.aggregate_reserves().unwrap_or(spec.reserves());
    aggregate.memory.max(spec.reserves().memory)
}

/// Which machine or container this is. Others may have the same home, and have memory of their own.
fn place() -> String {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let container = std::fs::read_link("/proc/self/ns/pid").unwrap_or_default();
    // Containers that share their processes still have a control group each, which they see as the root.
    let group = ["/sys/fs/cgroup/memory", "/sys/fs/cgroup"]
        .into_iter()
        .find_map(|dir| std::fs::metadata(dir).ok())
        .map_or(0, |found| found.ino());
    format!("{} {} {group}", boot.trim(), container.display())
}

/// Another run that goes on or waits.
struct ConcurrentRun {
    name: String,
    came: Option<SystemTime>,
    taken: u64,
    needs: u64,
}

impl RunDir {
    /// Waits until what other runs leave is enough for a task of this one, and takes of it what its tasks can use. Answers what the
    /// machine has for it then. What it has taken is free when it no longer runs.
    pub async fn take_share(
        &self,
        spec: &JobSpec,
        machine: Resources,
        tell: impl Fn(&str),
    ) -> Resources {
        let mut told = Vec::new();
        loop {
            let (free, others) = match self.try_share(spec, spec.task_count(), &machine) {
                Ok(share) => return share,
                Err(why) => why,
            };
            if told.is_empty() {
                let _else_it_is_passed = std::fs::write(
                    self.dir.join(NEEDS),
                    format!("{} {}", largest(spec).0, place()),
                );
            }
            if std::mem::replace(&mut told, others.clone()) != others {
                tell(&format!(
                    "waiting for memory: a task requests {}, and other runs leave {} of this machine's memory ({})",
                    units::size(largest(spec).0),
                    units::size(free.0),
                    others.join(", "),
                ));
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// One look; what is free and who has the rest, if that is too little.
    pub(crate) fn try_share(
        &self,
        spec: &JobSpec,
        left: u32,
        machine: &Resources,
    ) -> Result<Resources, (Bytes, Vec<String>)> {
        // Two that begin at once look one after the other. Where that cannot be, they share nothing.
        let turn = File::create(self.root.join("memory.lock"));
        let _held = turn.and_then(|turn| turn.lock().map(|()| turn));
        let (here, above) = (place(), std::env::var("PRISM_JOB_ID").ok());
        let others = self.neighbours(&here, above.as_deref());
        let taken_since = |when| {
            others
                .iter()
                .filter(|other| other.came >= when)
                .fold(0u64, |sum, other| sum.saturating_add(other.taken))
        };
        // Those that came after one that waits leave it its room. A task's own run cannot wait for that: the task holds some.
        let is_ahead =
            |other: &&ConcurrentRun| other.needs > 0 && other.came < self.came() && above.is_none();
        let kept = others
            .iter()
            .filter(is_ahead)
            .map(|other| other.needs.saturating_add(taken_since(other.came)));
        let taken = kept.fold(taken_since(None), u64::max);
        let free = Bytes(machine.memory.0.saturating_sub(taken));
        if free < largest(spec) && taken > 0 {
            let in_the_way = others
                .iter()
                .filter(|other| other.taken > 0 || is_ahead(other));
            return Err((free, in_the_way.map(|other| other.name.clone()).collect()));
        }
        let _mostly_not_there = std::fs::remove_file(self.dir.join(NEEDS));
        let share = wanted(
            spec,
            left,
            &Resources {
                memory: free,
                ..*machine
            },
        )
        .min(free);
        let _ = std::fs::write(self.dir.join(TAKEN), format!("{} {here}", share.0));
        Ok(Resources {
            memory: free,
            ..*machine
        })
    }

    fn came(&self) -> Option<SystemTime> {
        self.dir
            .join(crate::claim::RUNNING)
            .metadata()
            .ok()?
            .modified()
            .ok()
    }

    /// The bytes that one of its files has for this machine.
    fn noted(&self, file: &str, here: &str) -> u64 {
        let text = std::fs::read_to_string(self.dir.join(file)).unwrap_or_default();
        let (bytes, there) = text.trim().split_once(' ').unwrap_or((text.trim(), here));
        bytes.parse().ok().filter(|_| there == here).unwrap_or(0)
    }

    /// Without the run that this one is a task of, which would wait for it.
    fn neighbours(&self, here: &str, above: Option<&str>) -> Vec<ConcurrentRun> {
        let beside = std::fs::read_dir(&self.root)
            .into_iter()
            .flatten()
            .flatten();
        beside
            .map(|entry| Self {
                root: self.root.clone(),
                dir: entry.path(),
            })
            .filter(|other| other.dir != self.dir && other.is_running())
            .filter(|other| other.job().is_none_or(|(id, _)| Some(&*id) != above))
            .map(|other| ConcurrentRun {
                name: other
                    .job()
                    .map_or("a run that is starting".to_owned(), |(_, name)| name),
                came: other.came(),
                taken: other.noted(TAKEN, here),
                needs: other
                    .suspended_holder()
                    .map_or(other.noted(NEEDS, here), |_| 0),
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let home = RunDir::under(root.to_owned(), digest);
        let lock = home.mark_running().unwrap().unwrap();
        (home, lock)
    }

    #[test]
    fn a_run_takes_what_its_tasks_can_use_at_once() {
        let of = |text: &str| wanted(&spec(text), spec(text).task_count(), &machine()).0 >> 20;
        assert_eq!(of("job: a\ncommand: [x]\narray: 9\n"), 512);
        assert_eq!(of("job: a\ncommand: [x]\narray: 9\nconcurrency: 1\n"), 256);
        assert_eq!(
            of("job: a\ncommand: [x]\nresources: {memory: 900Mi}\narray: 2\n"),
            900
        );
    }

    #[test]
    fn the_last_task_of_a_list_leaves_room_for_others() {
        let root = tempfile::tempdir().unwrap();
        let (first, _first) = locked(root.path(), "aaaa");
        let (second, _second) = locked(root.path(), "bbbb");
        let list = spec("job: a\ncommand: [x]\nresources: {memory: 400Mi}\narray: 4\n");
        first.try_share(&list, 4, &machine()).unwrap();
        assert!(second.try_share(&list, 4, &machine()).is_err());
        first.try_share(&list, 1, &machine()).unwrap();
        assert!(second.try_share(&list, 4, &machine()).is_ok());
        assert_eq!(second.noted(TAKEN, &place()), 400 << 20, "whole tasks");
    }

    #[tokio::test]
    async fn a_run_that_waits_is_passed_only_by_what_cannot_delay_it() {
        let root = tempfile::tempdir().unwrap();
        let runs = [1, 2, 3, 4].map(|n| {
            let (home, lock) = locked(root.path(), &n.to_string());
            lock.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(n))
                .unwrap();
            (home, lock)
        });
        let [first, large, small, late] = runs;
        let of = |mib: u32| {
            spec(&format!(
                "job: a\ncommand: [x]\nresources: {{memory: {mib}Mi}}\n"
            ))
        };
        first.0.try_share(&of(400), 1, &machine()).unwrap();
        let waited =
            futures::FutureExt::now_or_never(large.0.take_share(&of(700), machine(), |_| ()));
        assert_eq!(waited, None);
        assert!(small.0.try_share(&of(200), 1, &machine()).is_ok());
        assert!(late.0.try_share(&of(200), 1, &machine()).is_err());
        first.1.unlock().unwrap();
        assert!(large.0.try_share(&of(700), 1, &machine()).is_ok());
    }

    #[test]
    fn what_another_run_may_use_is_not_free_until_it_is_over() {
        let root = tempfile::tempdir().unwrap();
        let (first, held) = locked(root.path(), "aaaa");
        let (second, _held) = locked(root.path(), "bbbb");
        let large = spec("job: a\ncommand: [x]\nresources: {memory: 600Mi}\narray: 2\n");
        let small = spec("job: a\ncommand: [x]\n");
        assert_eq!(first.try_share(&large, 2, &machine()).unwrap(), machine());
        let left = second.try_share(&small, 1, &machine()).unwrap();
        assert_eq!(left.memory, Bytes::mib(400));
        assert!(second.try_share(&large, 2, &machine()).is_err());
        drop(held);
        assert!(second.try_share(&large, 2, &machine()).is_ok());
    }
}
