//! Cgroup v2 driver. Processes are cloned directly into their cgroup.

use std::fs;
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::Duration;

use prism_runtime::{Capability, Limits, Usage};

use prism_sys::process;

use super::claim::{self, CgroupLock};
use super::{CgroupOutcome, Driver, Freezer, Group, base, wanted};

const HAND_DOWN: &str = "delegate the controller: for non-root users, run `sudo systemctl edit user@.service` and add Delegate=yes under [Service]";

/// Order of a group's open files.
const DIRECTORY: usize = 0;
const JOIN: usize = 1;

/// The parent group and the controllers that its groups have.
#[derive(Debug)]
pub struct V2 {
    parent: PathBuf,
    controllers: Vec<String>,
    /// Whether processes can be born in a group; else they join it.
    births: bool,
    /// Kept for the driver's life.
    _claim: CgroupLock,
}

impl V2 {
    /// Makes `prism/<instance>` in the tree, or in the part of it that was given to this user, and claims it.
    ///
    /// # Errors
    /// Why memory and pids cannot be limited.
    pub fn prepare(root: &Path, instance: &str) -> Result<Self, String> {
        let (made, claim) = claim::made(|| Self::make_parent(root, instance), |v2| &v2.parent)?;
        Ok(Self {
            _claim: claim,
            ..made
        })
    }

    fn make_parent(root: &Path, instance: &str) -> Result<Self, String> {
        let parent = base::make_parent(root, instance)?;
        let controllers = fs::read_to_string(parent.join("cgroup.subtree_control"))
            .map_err(|e| e.to_string())?
            .split_whitespace()
            .map(str::to_owned)
            .collect::<Vec<_>>();
        let driver = Self {
            parent,
            controllers,
            births: process::can_be_born_in_groups(),
            _claim: None,
        };
        match ["memory", "pids"].iter().find(|c| !driver.has(c)) {
            None => Ok(driver),
            Some(missing) => {
                driver.remove_parent();
                Err(format!("the {missing} cgroup controller is not delegated"))
            }
        }
    }

    fn has(&self, controller: &str) -> bool {
        self.controllers.iter().any(|c| c == controller)
    }

    /// How often the kernel has killed in a group for memory, and how often the group's own limit left no room.
    fn kills_and_ooms(&self, name: &str) -> [u64; 2] {
        let events = super::read(&self.parent.join(name).join("memory.events")).unwrap_or_default();
        ["oom_kill", "oom"].map(|count| super::field(&events, count).unwrap_or(0))
    }
}

fn write(path: &Path, value: &str) -> Result<(), String> {
    fs::OpenOptions::new()
        .write(true)
        .open(path)
        .and_then(|mut f| f.write_all(value.as_bytes()))
        .map_err(|e| format!("write {value:?} to {}: {e}", path.display()))
}

/// Limits what is read from and written to each disk that is there now.
fn limit_disks(file: &Path, bytes: u64) -> Result<(), String> {
    let bps = or_max(bytes);
    for disk in super::disks() {
        match fs::write(file, format!("{disk} rbps={bps} wbps={bps}")) {
            // It went meanwhile, or is none that can be limited.
            Err(e) if matches!(e.raw_os_error(), Some(libc::ENODEV | libc::ENXIO)) => {}
            written => written.map_err(|e| format!("limit disk {disk}: {e}"))?,
        }
    }
    Ok(())
}

fn or_max(value: u64) -> String {
    if value == 0 {
        "max".to_owned()
    } else {
        value.to_string()
    }
}

impl Driver for V2 {
    fn make(&self, name: &str) -> io::Result<Group> {
        let dir = self.parent.join(name);
        match fs::create_dir(&dir) {
            Err(e) if e.kind() != io::ErrorKind::AlreadyExists => return Err(e),
            _ => {}
        }
        let mut files = vec![OwnedFd::from(fs::File::open(&dir)?)];
        if !self.births {
            let join = fs::OpenOptions::new()
                .write(true)
                .open(dir.join("cgroup.procs"))?;
            files.push(join.into());
        }
        Ok(Group {
            name: name.to_owned(),
            files,
            joins: Vec::new(),
            applied: None,
            held: 0,
            kills_before: 0,
            ooms_before: 0,
            refused_before: 0,
            joins_freezer: false,
        })
    }

    fn apply(&self, group: &mut Group, limits: &Limits) -> Result<(), String> {
        let new = wanted(limits);
        let (cpu, memory, pids, io) = new;
        if group.applied != Some(new) {
            let before = group.applied.take();
            let dir = self.parent.join(&group.name);
            write(&dir.join("memory.max"), &or_max(memory))?;
            for (file, value) in [("memory.swap.max", "0"), ("memory.oom.group", "0")] {
                if dir.join(file).exists() {
                    write(&dir.join(file), value)?;
                }
            }
            let pids = if pids == 0 { 0 } else { u64::from(pids) + 2 };
            write(&dir.join("pids.max"), &or_max(pids))?;
            if self.has("cpu") {
                let (quota, period) = match cpu {
                    0 => (0, 100_000),
                    cpu => super::quota(cpu),
                };
                write(&dir.join("cpu.max"), &format!("{} {period}", or_max(quota)))?;
            }
            if io != 0 && !self.has("io") {
                return Err("the cgroup controller \"io\" is not delegated on this host".into());
            }
            if io != 0 || before.is_some_and(|old| old.3 != 0) {
                limit_disks(&dir.join("io.max"), io)?;
            }
            group.applied = Some(new);
        }
        let current = self.parent.join(&group.name).join("memory.current");
        group.held = super::read_number(&current).unwrap_or(0);
        [group.kills_before, group.ooms_before] = self.kills_and_ooms(&group.name);
        group.refused_before = self.refused(group);
        Ok(())
    }

    fn clone_into<'a>(&self, group: &'a Group) -> Option<BorrowedFd<'a>> {
        group
            .files
            .get(DIRECTORY)
            .filter(|_| self.births)
            .map(AsFd::as_fd)
    }

    fn joins<'a>(&self, group: &'a Group) -> Vec<BorrowedFd<'a>> {
        group.files.get(JOIN).map(AsFd::as_fd).into_iter().collect()
    }

    fn open_joins(&self, _group: &mut Group) -> io::Result<()> {
        Ok(())
    }

    fn kills(&self, group: &Group) -> u64 {
        self.kills_and_ooms(&group.name)[0]
    }

    fn refused(&self, group: &Group) -> u64 {
        let events = self.parent.join(&group.name).join("pids.events");
        let text = super::read(&events).unwrap_or_default();
        super::field(&text, "max").unwrap_or(0)
    }

    fn ooms(&self, group: &Group) -> Option<u64> {
        Some(self.kills_and_ooms(&group.name)[1])
    }

    fn outcome(&self, group: &Group) -> CgroupOutcome {
        let [kills, ooms] = self.kills_and_ooms(&group.name);
        CgroupOutcome {
            // The kernel's peak is of the group's whole life; a pooled group lives through many runs, so the caller's own
            // count of the run is used instead.
            peak: None,
            inherited: 0,
            out_of_memory: kills > group.kills_before,
            within_limit: ooms == group.ooms_before,
            pids_refused: self.refused(group).saturating_sub(group.refused_before),
        }
    }

    fn usage(&self, name: &str) -> Usage {
        let dir = self.parent.join(name);
        let pids = super::read_number(&dir.join("pids.current")).unwrap_or(0);
        Usage {
            cpu_us: 0,
            memory: super::read_number(&dir.join("memory.current")).unwrap_or(0),
            pids: u32::try_from(pids).unwrap_or(u32::MAX),
        }
    }

    fn paging(&self, name: &str) -> Option<super::PagingStats> {
        super::PagingStats::of(&self.parent.join(name), "anon")
    }

    fn can_hold(&self) -> bool {
        self.has("cpu") && self.has("cpuset")
    }

    fn used(&self, name: &str) -> Option<Duration> {
        let counted = super::read(&self.parent.join(name).join("cpu.stat"))?;
        super::field(&counted, "usage_usec").map(Duration::from_micros)
    }

    fn hold(&self, name: &str, cpus: &[usize]) -> io::Result<()> {
        fs::write(
            self.parent.join(name).join("cpuset.cpus"),
            super::list(cpus),
        )
    }

    fn is_held(&self, name: &str, cpus: &[usize]) -> bool {
        let set = super::read(&self.parent.join(name).join("cpuset.cpus"));
        set.is_some_and(|set| set.trim() == super::list(cpus))
    }

    fn let_go(&self, name: &str) {
        let set = self.parent.join(name).join("cpuset.cpus");
        // Empty, it is as if it had never been written, which the kernel refuses while processes are in the group.
        if fs::write(&set, "\n").is_err() {
            let all = super::read(&self.parent.join("cpuset.cpus.effective"));
            let _ = fs::write(set, all.unwrap_or_default());
        }
    }

    fn processes(&self, name: &str) -> Vec<i32> {
        super::read_processes(&self.parent.join(name).join("cgroup.procs"))
    }

    fn is_empty(&self, group: &Group) -> bool {
        super::read_number(&self.parent.join(&group.name).join("pids.current")) == Some(0)
    }

    fn freezer(&self, group: &Group) -> Option<Freezer> {
        let dir = self.parent.join(&group.name);
        dir.join("cgroup.freeze")
            .exists()
            .then_some(Freezer::V2(dir))
    }

    fn kill(&self, name: &str) -> bool {
        let dir = self.parent.join(name);
        for _ in 0..50 {
            let found = self.processes(name);
            if found.is_empty() {
                return true;
            }
            if fs::write(dir.join("cgroup.kill"), "1").is_err() {
                super::kill_all(&found);
            }
        }
        false
    }

    fn remove(&self, name: &str) {
        let _ = fs::remove_dir(self.parent.join(name));
    }

    fn names(&self) -> Vec<String> {
        super::subdirectories(&self.parent)
    }

    fn parent(&self) -> &Path {
        &self.parent
    }

    fn others(&self) -> Vec<Box<dyn Driver>> {
        let of = |instance: String| Self {
            parent: self.parent.with_file_name(instance),
            controllers: self.controllers.clone(),
            births: self.births,
            _claim: None,
        };
        let names = super::instances_beside(&self.parent).into_iter();
        names
            .map(|name| Box::new(of(name)) as Box<dyn Driver>)
            .collect()
    }

    fn remove_parent(&self) {
        let _ = fs::remove_dir(&self.parent);
    }

    fn capabilities(&self) -> Vec<Capability> {
        ["memory", "pids", "cpu", "io", "cpuset"]
            .iter()
            .map(|c| {
                let lost = match *c {
                    "cpuset" => format!("{}; {HAND_DOWN}", super::NO_SETS),
                    "cpu" => format!("CPU limits are not enforced; {HAND_DOWN}"),
                    c => format!("tasks and sandboxes with {c} limits are rejected; {HAND_DOWN}"),
                };
                super::capability(c, &self.parent, self.has(c), &lost)
            })
            .collect()
    }
}
