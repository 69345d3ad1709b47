//! Checks the host by running a disposable sandbox with the same code, file systems, cgroups and
//! IDs as real work.

use std::fs;
use std::io::Read;
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

use prism_runtime::{Capability, Image, Isolation, Launch, Limits, ON_DISK, Program, Scratch};
use prism_sys::beneath::remove_tree;
use prism_sys::process::{self, Fork};
use prism_sys::start_error::StartErrorKind;
use prism_sys::table::State;
use prism_types::{Bytes, MilliCpu, RunId};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::state::Supervisor;
use crate::child::{self, SlotHandles, Stdio};
use crate::owners::OwnershipMode;
use crate::slots::SlotNeeds;
use crate::{hints, probe, subids};

/// Longest that it may take. Nothing else happens here meanwhile.
const PATIENCE: Duration = Duration::from_secs(10);

/// What ordinary programs do with files: read and change those that were sent, modes, and moves between directories.
const SCRIPT: &str = "set -e
grep -q sent sent/file; echo more >> sent/file
mkdir one two; echo x > one/file; chmod 750 one/file; mv one/file two/file; mv two /tmp/two; rm -r /tmp/two";

/// Why the test sandbox failed, with advice if the cause is known.
struct TrialFailure {
    message: String,
    advice: Option<&'static str>,
}

impl TrialFailure {
    fn of_start(kind: StartErrorKind, message: String) -> Self {
        let lacks_shell = matches!(
            kind,
            StartErrorKind::ProgramAbsent | StartErrorKind::ProgramUnresolved
        );
        let advice = lacks_shell.then_some(hints::NO_TOOLS);
        Self { message, advice }
    }

    /// Classifies what the shell printed on standard error.
    fn of_shell(stderr: &str) -> Self {
        let message = stderr.trim().replace('\n', "; ");
        let advice = match message.contains("not found") {
            true => Some(hints::NO_TOOLS),
            false => message.starts_with("/bin/sh: ").then_some(hints::NO_FILES),
        };
        Self { message, advice }
    }
}

impl From<String> for TrialFailure {
    fn from(message: String) -> Self {
        Self {
            message,
            advice: None,
        }
    }
}

impl Supervisor {
    /// What works here. Once sandboxes do, that is remembered, because nothing else happens here while it is tried.
    pub(super) fn capabilities(&mut self) -> Vec<Capability> {
        if self.capabilities.is_empty() {
            let all = self.try_all();
            if all.iter().any(|c| c.required && !c.works) {
                return all;
            }
            self.capabilities = all;
        }
        self.capabilities.clone()
    }

    /// Of what sandboxes are made of, that is left out which one does without.
    fn try_all(&mut self) -> Vec<Capability> {
        let groups = match &self.driver {
            Some(driver) => driver.capabilities(),
            None => vec![probe::no_cgroups(&self.no_cgroups)],
        };
        let parts = probe::start(self.proof);
        let [memory, disk] = ["memory", "disk"].map(|on| self.try_sandbox(on == "disk"));
        let parts = probe::collect_results(parts, groups);
        let works = memory.is_ok();
        let advice = memory.as_ref().err().and_then(|failure| failure.advice);
        let lost = advice.map_or_else(hints::no_sandbox, str::to_owned);
        let [memory, disk] = [memory, disk].map(|tried| tried.map_err(|failure| failure.message));
        let mut all = vec![capability("sandbox", true, memory, &lost)];
        if !works && hints::is_noexec(&self.home.dir) {
            all.push(no_programs(&self.home.dir));
        }
        if works {
            all.push(capability(ON_DISK, false, disk, hints::NO_DISK));
        }
        if works && !self.slots.has_multiple_users() {
            all.push(without_users(self.user.map(|(uid, _)| uid)));
        }
        if works && self.user.is_some() {
            all.extend(subids::changed(&self.home.dir));
            all.extend(crate::copied::owners_lost(&self.home.dir));
        }
        if works {
            let is_root = self.user.is_none();
            all.extend(crate::copied::attributes_lost(&self.home.dir, is_root));
            all.extend(crate::copied::powers_changed(&self.home.dir, is_root));
        }
        if works && self.template.shares_proc {
            all.push(shared_proc());
        }
        if let Some(lost) = crate::oom_score::oom_score_warning().filter(|_| self.driver.is_none())
        {
            let found = Err("tasks cannot be given a higher OOM score than the server".to_owned());
            all.push(capability("oom-score", false, found, lost));
        }
        all.extend(mapped_ids(self.template.owners).filter(|_| works));
        // Each part is tried in a user namespace: without, the others only say the same again.
        let no_users = parts.iter().any(|p| p.name == USERS && !p.works);
        all.extend(
            parts
                .into_iter()
                .filter(|p| !self.template.shares_proc || p.name != "proc")
                .filter(|p| p.works || !p.required || !works && (!no_users || p.name == USERS)),
        );
        all
    }

    /// Makes a sandbox, with its files in memory or on disk, and runs a program in it.
    fn try_sandbox(&mut self, on_disk: bool) -> Result<String, TrialFailure> {
        if let Some(why) = &self.no_namespaces {
            return Err(TrialFailure {
                message: why.clone(),
                advice: (why == hints::NO_KEY).then_some(hints::NO_KEY_ADVICE),
            });
        }
        let at = self.home.dir.join("trial");
        let sent = at.join("sent/work/sent");
        let made = fs::create_dir_all(&sent)
            .and_then(|()| fs::write(sent.join("file"), "sent\n"))
            .and_then(|()| open_to_all(&sent));
        let tried = made
            .map_err(|e| TrialFailure::from(format!("create {}: {e}", sent.display())))
            .and_then(|()| self.run_to_end(&launch(&at, on_disk)?));
        if let Ok(home) = fs::File::open(&self.home.dir) {
            // What is left is tried again with the next.
            let _ = remove_tree(home, "trial".as_ref());
        }
        let place = if on_disk {
            self.home
                .dir
                .parent()
                .unwrap_or(&self.home.dir)
                .display()
                .to_string()
        } else {
            "memory".to_owned()
        };
        match tried {
            Ok(()) => Ok(format!("created and tested, with its files in {place}")),
            Err(why) if on_disk => Err(format!("in {place}: {}", why.message).into()),
            Err(why) => Err(why),
        }
    }

    fn run_to_end(&mut self, launch: &Launch) -> Result<(), TrialFailure> {
        let index = self
            .allocate_index()
            .ok_or_else(|| "too many tasks and sandboxes are running".to_owned())?;
        let needs = SlotNeeds {
            namespaces: true,
            group: true,
        };
        let driver = self.driver.as_deref();
        let slot = match self.slots.take(driver, &launch.limits, needs) {
            Ok(slot) => slot,
            Err(why) => {
                self.free_indexes.push(index);
                return Err(why.into());
            }
        };
        let said = std::io::pipe().and_then(|(from, to)| {
            let stdio = Stdio {
                error: Some(to.into()),
                ..Stdio::default()
            };
            let flags = u64::from(libc::CLONE_NEWPID.cast_unsigned());
            let group = driver.zip(slot.group.as_ref());
            let born_in = group.and_then(|(driver, group)| driver.clone_into(group));
            match process::fork(self.proof, flags, born_in)? {
                Fork::Child => {
                    let place = SlotHandles::of(driver, &slot);
                    child::init(&self.context(index), &place, launch, stdio, None)
                }
                Fork::Parent(pid) => {
                    drop(stdio);
                    let said = hear(from);
                    if said.is_none() {
                        process::kill(pid.cast_signed(), libc::SIGKILL)?;
                    }
                    process::reap(Some(pid), true)?;
                    Ok(said.unwrap_or_else(|| "the test program timed out".into()))
                }
            }
        });
        let state = self.table[index].state();
        let kind = self.table[index].failure_kind();
        self.slots.release(slot, self.driver.as_deref());
        self.free_indexes.push(index);
        match (said.map_err(|e| format!("start a process: {e}"))?, state) {
            (_, State::Exited { status: 0, .. }) => Ok(()),
            (_, State::Failed(why)) => Err(TrialFailure::of_start(kind, why)),
            (said, _) if !said.is_empty() => Err(TrialFailure::of_shell(&said)),
            _ => Err("the test program was killed".to_owned().into()),
        }
    }
}

/// The part that the others need.
const USERS: &str = "user-namespaces";

/// How root's sandboxes come to own their files; others have nothing to map.
fn mapped_ids(owners: OwnershipMode) -> Option<Capability> {
    let found = match owners {
        OwnershipMode::Same => return None,
        OwnershipMode::Shown { .. } => Ok("mounted".to_owned()),
        OwnershipMode::Given(_) => {
            Err("overlayfs cannot use an ID-mapped mount of the data directory".to_owned())
        }
    };
    let lost = "all sandboxes started by root share one user ID range, and the first use \
     of an image is slow because each file must change owner; ID-mapped mounts \
     need Linux 5.19 and ext4, xfs or btrfs";
    Some(capability("idmapped-mounts", false, found, lost))
}

/// What is lost where root is the only user of a sandbox.
fn without_users(uid: Option<u32>) -> Capability {
    let is_root = uid == Some(0);
    let given = is_root || uid.is_some_and(subids::were_given);
    let found = match given {
        true => "this account's subordinate IDs could not be used",
        false => "this account has no subordinate IDs",
    };
    let hint = match given {
        true if is_root => subids::FOR_ROOT,
        true if rustix::thread::no_new_privs().unwrap_or(false) => {
            "newuidmap and newgidmap do not work under no-new-privileges: remove that \
             option from docker run, `allowPrivilegeEscalation: false` from the pod, or \
             NoNewPrivileges= from the service"
        }
        true if subids::has_other_group() => subids::OWN_GROUP,
        // There the kernel does not heed that these two belong to root.
        true if crate::in_container() && Path::new("/usr/bin/newuidmap").exists() => {
            "give newuidmap and newgidmap file capabilities in this container: chmod \
             u-s /usr/bin/newuidmap /usr/bin/newgidmap && setcap cap_setuid+ep \
             /usr/bin/newuidmap && setcap cap_setgid+ep /usr/bin/newgidmap"
        }
        true if Path::new("/usr/bin/newuidmap").exists() => {
            "newuidmap and newgidmap failed: they must be setuid root"
        }
        true => "install uidmap, which provides setuid-root newuidmap and newgidmap",
        false if uid.is_some_and(|uid| subids::name_of(uid).is_none()) => {
            "this user ID has no account: run as a user with a range in /etc/subuid and /etc/subgid, or as root"
        }
        false if Path::new("/usr/bin/newuidmap").exists() => {
            "give this account an unused range in /etc/subuid and /etc/subgid: usermod --add-subuids FIRST-LAST --add-subgids FIRST-LAST NAME"
        }
        false => {
            "install uidmap, and give this account an unused range in /etc/subuid and \
             /etc/subgid: usermod --add-subuids FIRST-LAST --add-subgids FIRST-LAST \
             NAME"
        }
    };
    Capability {
        name: "users".into(),
        works: false,
        found: found.into(),
        lost: format!(
            "sandboxes support only the root user and cannot unpack archives with other owners; {hint}"
        ),
        required: false,
    }
}

/// What is lost where sandboxes see the `/proc` of their container, which covers parts of it.
fn shared_proc() -> Capability {
    let covered = crate::host_mounts::in_proc();
    // Engines make this read-only unless they are told not to.
    let mend = match covered.is_empty() || covered.iter().any(|point| point == "/proc/sys") {
        true => "start the container with docker run --security-opt systempaths=unconfined, or set `hostUsers: false` and `procMount: Unmasked` in the pod".to_owned(),
        false => format!("no flag can unmask these mounts from lxcfs, a GPU runtime or a volume: {}", covered.join(", ")),
    };
    Capability {
        name: "proc".into(),
        works: false,
        found:
            "this container masks parts of /proc, so the kernel does not allow a new /proc mount"
                .into(),
        lost: format!(
            "sandboxes see the container's processes instead of their own and can read their command lines; tools such as `ps` fail or show wrong results; {mend}"
        ),
        required: false,
    }
}

/// What is lost where plain processes are all there is, and those that were sent may not be run.
fn no_programs(dir: &Path) -> Capability {
    Capability {
        name: "exec".into(),
        works: false,
        found: format!(
            "{} is on a file system that is mounted noexec",
            dir.display()
        ),
        lost: format!(
            "programs and scripts uploaded with a job cannot be executed directly; {}",
            hints::ELSEWHERE
        ),
        required: false,
    }
}

/// All that is said in time; `None` if it goes on for longer.
fn hear(mut from: std::io::PipeReader) -> Option<String> {
    let until = Instant::now() + PATIENCE;
    let mut said = Vec::new();
    loop {
        let left = until.saturating_duration_since(Instant::now());
        let left = Timespec {
            tv_sec: i64::try_from(left.as_secs()).ok()?,
            tv_nsec: i64::from(left.subsec_nanos()),
        };
        let fd = from.as_fd();
        let ready = poll(&mut [PollFd::new(&fd, PollFlags::IN)], Some(&left));
        if !matches!(ready, Ok(1..)) {
            return None;
        }
        let mut some = [0; 1024];
        match from.read(&mut some) {
            Ok(0) | Err(_) => return Some(String::from_utf8_lossy(&said).into_owned()),
            Ok(n) => said.extend(&some[..n]),
        }
    }
}

/// A directory and those that it is in, up to the layer, which this process makes for itself only.
fn open_to_all(sent: &Path) -> std::io::Result<()> {
    sent.ancestors()
        .take(3)
        .try_for_each(|dir| fs::set_permissions(dir, fs::Permissions::from_mode(0o755)))
}

fn launch(at: &Path, on_disk: bool) -> Result<Launch, String> {
    let memory = Bytes(64 << 20);
    Ok(Launch {
        id: RunId::new("trial").map_err(|e| e.to_string())?,
        isolation: Isolation::Sandboxed,
        image: Image::Host,
        layers: vec![at.join("sent")],
        volumes: Vec::new(),
        devices: Vec::new(),
        network: None,
        service: None,
        scratch: if on_disk {
            let dir = at.join("scratch");
            fs::create_dir_all(&dir).map_err(|e| format!("create {}: {e}", dir.display()))?;
            Scratch::Disk { dir, bytes: memory }
        } else {
            Scratch::Memory { bytes: memory }
        },
        program: Some(Program {
            argv: ["/bin/sh", "-c", SCRIPT].map(str::to_owned).to_vec(),
            env: [("PATH", "/usr/bin:/bin")].into_iter().collect(),
            cwd: "/work".into(),
            stdin: false,
            tty: None,
        }),
        files: Vec::new(),
        limits: Limits {
            cpu: MilliCpu(0),
            memory,
            pids: 32,
            nofile: 256,
            io_bytes_per_s: 0,
            timeout: None,
            log_bytes: 0,
        },
        workload: None,
        hostname: "trial".into(),
        logs: at.join("logs"),
        lanes: 0,
        reuses_scratch: false,
        monitor: None,
        lease: None,
    })
}

fn capability(name: &str, required: bool, tried: Result<String, String>, lost: &str) -> Capability {
    Capability {
        name: name.into(),
        works: tried.is_ok(),
        lost: if tried.is_ok() {
            String::new()
        } else {
            lost.into()
        },
        found: tried.unwrap_or_else(|why| why),
        required,
    }
}
