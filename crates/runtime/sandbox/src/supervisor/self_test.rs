//! Checks the host by running a disposable sandbox with the same code, file systems, cgroups and
//! IDs as real work.

use std::fs;
use std::io::Read;
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

use prism_runtime::{
    Capability, DISK_SANDBOX_CAPABILITY, HOST_IMAGE_CAPABILITY, Image, Isolation, Launch, Limits,
    Program, Scratch, missing_host_image,
};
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

/// Time limit for the test program. The supervisor is blocked while it runs.
const TEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Why the test sandbox failed, with advice if the cause is known.
struct TrialFailure {
    message: String,
    advice: Option<&'static str>,
}

/// The result of a test sandbox that works.
struct TrialSuccess {
    /// Where its files were.
    location: String,
    /// Why the host's shell did not run in it.
    shell_error: Option<String>,
}

/// What a check found.
enum Finding {
    Works(String),
    Fails(String),
}

/// Why this host cannot provide a sandbox.
#[derive(Debug, thiserror::Error)]
pub(super) enum HostLimitation {
    #[error("this host allows no sandboxes ({0}); run `prismctl doctor` to see how to enable them")]
    NoNamespaces(String),
    #[error("{} ({})", .0.lost, .0.found)]
    NoHostImage(Capability),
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
    /// Returns the host's capabilities. The result is cached once sandboxes and the `host` image
    /// work, because probing blocks the supervisor.
    pub(super) fn capabilities(&mut self) -> Vec<Capability> {
        if self.capabilities.is_empty() || missing_host_image(&self.capabilities).is_some() {
            let checks = self.run_host_checks();
            if checks.iter().any(|c| c.required && !c.works) {
                return checks;
            }
            self.capabilities = checks;
        }
        self.capabilities.clone()
    }

    /// Refuses a sandbox that this host cannot provide.
    pub(super) fn check_host_support(&self, launch: &Launch) -> Result<(), HostLimitation> {
        if let Some(why) = &self.namespace_error {
            return Err(HostLimitation::NoNamespaces(why.clone()));
        }
        // A virtual machine monitor may be statically linked, so it is allowed to try.
        let needs_host = launch.image.has_host_base() && launch.monitor.is_none();
        match missing_host_image(&self.capabilities).filter(|_| needs_host) {
            Some(check) => Err(HostLimitation::NoHostImage(check.clone())),
            None => Ok(()),
        }
    }

    /// Runs all checks. Omits failed checks of required kernel features if sandboxes work without them.
    fn run_host_checks(&mut self) -> Vec<Capability> {
        let groups = match &self.cgroup_driver {
            Some(driver) => driver.capabilities(),
            None => vec![probe::no_cgroups(&self.cgroup_error)],
        };
        let features = probe::start(self.single_thread);
        let [memory, disk] = ["memory", "disk"].map(|on| self.try_sandbox(on == "disk"));
        let features = probe::collect_results(features, groups);
        let works = memory.is_ok();
        let advice = memory.as_ref().err().and_then(|failure| failure.advice);
        let lost = advice.map_or_else(hints::no_sandbox, str::to_owned);
        let shell_error = memory.as_ref().ok().and_then(|it| it.shell_error.clone());
        let [memory, disk] = [memory, disk].map(|result| match result {
            Ok(it) => Finding::Works(format!(
                "created and tested, with its files in {}",
                it.location
            )),
            Err(failure) => Finding::Fails(failure.message),
        });
        let mut checks = vec![capability("sandbox", true, memory, &lost)];
        checks.extend(shell_error.map(host_image_check));
        if !works && hints::is_noexec(&self.home.dir) {
            checks.push(noexec_check(&self.home.dir));
        }
        if works {
            checks.push(capability(
                DISK_SANDBOX_CAPABILITY,
                false,
                disk,
                hints::NO_DISK,
            ));
        }
        if works && !self.slots.has_multiple_users() {
            checks.push(single_user_check(self.user.map(|(uid, _)| uid)));
        }
        if works && self.user.is_some() {
            checks.extend(subids::check_unchanged(&self.home.dir));
            checks.extend(crate::copied::owners_lost(&self.home.dir));
        }
        if works {
            let is_root = self.user.is_none();
            checks.extend(crate::copied::attributes_lost(&self.home.dir, is_root));
            checks.extend(crate::copied::privileges_changed(&self.home.dir, is_root));
        }
        if works && self.template.shares_proc {
            checks.push(shared_proc_check());
        }
        if let Some(lost) = crate::oom_score::oom_score_warning()
            .filter(|_| self.cgroup_driver.is_none() || crate::in_container())
        {
            let found = Finding::Fails(
                "tasks cannot be given a higher OOM score than the server".to_owned(),
            );
            checks.push(capability("oom-score", false, found, lost));
        }
        checks.extend(idmap_check(self.template.owners).filter(|_| works));
        // Each feature is probed in a user namespace. Without one, the other failures are redundant.
        let lacks_userns = features.iter().any(|p| p.name == USERNS_CHECK && !p.works);
        checks.extend(
            features
                .into_iter()
                .filter(|p| !self.template.shares_proc || p.name != "proc")
                .filter(|p| {
                    p.works || !p.required || !works && (!lacks_userns || p.name == USERNS_CHECK)
                }),
        );
        checks
    }

    /// Creates a sandbox, with its files in memory or on disk, and tests it.
    fn try_sandbox(&mut self, on_disk: bool) -> Result<TrialSuccess, TrialFailure> {
        if let Some(why) = &self.namespace_error {
            return Err(TrialFailure {
                message: why.clone(),
                advice: (why == hints::NO_KEY).then_some(hints::NO_KEY_ADVICE),
            });
        }
        let test_dir = self.home.dir.join("trial");
        let upload = test_dir.join("sent/work").join(child::trial::UPLOADED_FILE);
        let upload_dir = upload.parent().unwrap_or(&test_dir);
        let created = fs::create_dir_all(upload_dir)
            .and_then(|()| fs::write(&upload, "sent\n"))
            .and_then(|()| set_world_readable(upload_dir));
        let result = created
            .map_err(|e| TrialFailure::from(format!("create {}: {e}", upload_dir.display())))
            .and_then(|()| self.run_test_sandbox(&launch(&test_dir, on_disk)?));
        if let Ok(home) = fs::File::open(&self.home.dir) {
            // The next check tries again to remove any leftovers.
            let _ = remove_tree(home, "trial".as_ref());
        }
        let location = if on_disk {
            self.home
                .dir
                .parent()
                .unwrap_or(&self.home.dir)
                .display()
                .to_string()
        } else {
            "memory".to_owned()
        };
        match result {
            Ok(shell_error) => Ok(TrialSuccess {
                location,
                shell_error,
            }),
            Err(why) if on_disk => Err(format!("in {location}: {}", why.message).into()),
            Err(why) => Err(why),
        }
    }

    /// Returns [`TrialSuccess::shell_error`].
    fn run_test_sandbox(&mut self, launch: &Launch) -> Result<Option<String>, TrialFailure> {
        let index = self
            .allocate_index()
            .ok_or_else(|| "too many tasks and sandboxes are running".to_owned())?;
        let needs = SlotNeeds {
            namespaces: true,
            group: true,
            high_ids: false,
        };
        let driver = self.cgroup_driver.as_deref();
        let slot = match self.slots.take(driver, &launch.limits, needs) {
            Ok(slot) => slot,
            Err(why) => {
                self.free_indexes.push(index);
                return Err(why.to_string().into());
            }
        };
        let stderr = std::io::pipe().and_then(|(reader, writer)| {
            let stdio = Stdio {
                error: Some(writer.into()),
                ..Stdio::default()
            };
            let flags = u64::from(libc::CLONE_NEWPID.cast_unsigned());
            let group = driver.zip(slot.group.as_ref());
            let cgroup_fd = group.and_then(|(driver, group)| driver.clone_into(group));
            match process::fork(self.single_thread, flags, cgroup_fd)? {
                Fork::Child => {
                    let handles = SlotHandles::of(driver, &slot);
                    child::trial::run(&self.context(index), &handles, launch, stdio)
                }
                Fork::Parent(pid) => {
                    drop(stdio);
                    let stderr = read_with_timeout(reader);
                    if stderr.is_none() {
                        process::kill(pid.cast_signed(), libc::SIGKILL)?;
                    }
                    process::reap(Some(pid), true)?;
                    Ok(stderr.unwrap_or_else(|| "the test program timed out".into()))
                }
            }
        });
        let state = self.status_table[index].state();
        let kind = self.status_table[index].failure_kind();
        self.slots.release(slot, self.cgroup_driver.as_deref());
        self.free_indexes.push(index);
        let stderr = stderr.map_err(|e| format!("start a process: {e}"))?;
        classify(state, kind, stderr.trim().replace('\n', "; "))
    }
}

/// Interprets how the test sandbox ended. Returns [`TrialSuccess::shell_error`].
fn classify(
    state: State,
    kind: StartErrorKind,
    stderr: String,
) -> Result<Option<String>, TrialFailure> {
    match state {
        State::Exited { status: 0, .. } => Ok(None),
        // The dynamic loader exits if it finds no library.
        State::Exited { status, .. } if libc::WIFEXITED(status) => {
            Ok(Some(format!("/bin/sh failed: {stderr}")))
        }
        State::Failed(why) if kind == StartErrorKind::ShellUnusable => Ok(Some(why)),
        State::Failed(message) => Err(TrialFailure {
            message,
            advice: (kind == StartErrorKind::FilesUnusable).then_some(hints::NO_FILES),
        }),
        _ if !stderr.is_empty() => Err(stderr.into()),
        _ => Err("the test program was killed".to_owned().into()),
    }
}

/// Builds the failed check for a host whose shell does not run in a sandbox.
fn host_image_check(why: String) -> Capability {
    capability(
        HOST_IMAGE_CAPABILITY,
        false,
        Finding::Fails(why),
        hints::NO_HOST_IMAGE,
    )
}

/// Name of the check that the other feature checks depend on.
const USERNS_CHECK: &str = "user-namespaces";

/// Reports whether ID-mapped mounts work. Applies only to sandboxes started by root.
fn idmap_check(owners: OwnershipMode) -> Option<Capability> {
    let found = match owners {
        OwnershipMode::SingleUser => return None,
        OwnershipMode::IdMapped { .. } => Finding::Works("mounted".to_owned()),
        OwnershipMode::Chowned(_) => Finding::Fails(
            "overlayfs cannot use an ID-mapped mount of the data directory".to_owned(),
        ),
    };
    let lost = "all sandboxes started by root share one user ID range, and the first use \
     of an image is slow because each file must change owner; ID-mapped mounts \
     need Linux 5.19 and ext4, xfs or btrfs";
    Some(capability("idmapped-mounts", false, found, lost))
}

/// Builds the failed check for sandboxes whose only user is root.
fn single_user_check(uid: Option<u32>) -> Capability {
    let is_root = uid == Some(0);
    let has_newuidmap = prism_sys::programs::find_program("newuidmap").is_some();
    let has_subids = is_root || uid.is_some_and(subids::has_subuid_range);
    let found = match has_subids {
        true => "this account's subordinate IDs could not be used",
        false => "this account has no subordinate IDs",
    };
    let hint = match has_subids {
        true if is_root => subids::ROOT_HINT,
        true if rustix::thread::no_new_privs().unwrap_or(false) => {
            "newuidmap and newgidmap do not work under no-new-privileges: remove that \
             option from docker run, `allowPrivilegeEscalation: false` from the pod, or \
             NoNewPrivileges= from the service"
        }
        true if subids::has_other_group() => subids::PRIMARY_GROUP_HINT,
        // In a container, setuid root is not enough for these two programs.
        true if crate::in_container() && has_newuidmap => {
            "give newuidmap and newgidmap file capabilities in this container: chmod \
             u-s /usr/bin/newuidmap /usr/bin/newgidmap && setcap cap_setuid+ep \
             /usr/bin/newuidmap && setcap cap_setgid+ep /usr/bin/newgidmap"
        }
        true if has_newuidmap => "newuidmap and newgidmap failed: they must be setuid root",
        true => "install uidmap, which provides setuid-root newuidmap and newgidmap",
        false if uid.is_some_and(|uid| subids::name_of(uid).is_none()) => {
            "this user ID has no account: run as a user with a range in /etc/subuid and /etc/subgid, or as root"
        }
        false if has_newuidmap => {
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

/// Builds the failed check for sandboxes that must share their container's partly masked `/proc`.
fn shared_proc_check() -> Capability {
    let masked = crate::host_mounts::in_proc();
    // Container engines mount `/proc/sys` read-only by default.
    let fix = match masked.is_empty() || masked.iter().any(|point| point == "/proc/sys") {
        true => "start the container with docker run --security-opt systempaths=unconfined, or set `hostUsers: false` and `procMount: Unmasked` in the pod".to_owned(),
        false => format!("no flag can unmask these mounts from lxcfs, a GPU runtime or a volume: {}", masked.join(", ")),
    };
    Capability {
        name: "proc".into(),
        works: false,
        found:
            "this container masks parts of /proc, so the kernel does not allow a new /proc mount"
                .into(),
        lost: format!(
            "sandboxes see the container's processes instead of their own and can read their command lines; tools such as `ps` fail or show wrong results; {fix}"
        ),
        required: false,
    }
}

/// Builds the failed check for a `noexec` data directory on a host without sandboxes.
fn noexec_check(dir: &Path) -> Capability {
    Capability {
        name: "exec".into(),
        works: false,
        found: format!(
            "{} is on a file system that is mounted noexec",
            dir.display()
        ),
        lost: format!(
            "programs and scripts uploaded with a job cannot be executed directly; {}",
            hints::NOEXEC_ADVICE
        ),
        required: false,
    }
}

/// Reads the pipe to EOF. Returns `None` on timeout.
fn read_with_timeout(mut reader: std::io::PipeReader) -> Option<String> {
    let deadline = Instant::now() + TEST_TIMEOUT;
    let mut stderr = Vec::new();
    loop {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let remaining = Timespec {
            tv_sec: i64::try_from(remaining.as_secs()).ok()?,
            tv_nsec: i64::from(remaining.subsec_nanos()),
        };
        let fd = reader.as_fd();
        let ready = poll(&mut [PollFd::new(&fd, PollFlags::IN)], Some(&remaining));
        if !matches!(ready, Ok(1..)) {
            return None;
        }
        let mut buffer = [0; 1024];
        match reader.read(&mut buffer) {
            Ok(0) | Err(_) => return Some(String::from_utf8_lossy(&stderr).into_owned()),
            Ok(n) => stderr.extend(&buffer[..n]),
        }
    }
}

/// Makes the directory and its parents up to the layer root world-readable. This process creates them as private.
fn set_world_readable(upload_dir: &Path) -> std::io::Result<()> {
    upload_dir
        .ancestors()
        .take(3)
        .try_for_each(|dir| fs::set_permissions(dir, fs::Permissions::from_mode(0o755)))
}

fn launch(test_dir: &Path, on_disk: bool) -> Result<Launch, TrialFailure> {
    let memory = Bytes(64 << 20);
    Ok(Launch {
        id: RunId::new("trial").map_err(|e| e.to_string())?,
        isolation: Isolation::Sandboxed,
        image: Image::Host,
        layers: vec![test_dir.join("sent")],
        volumes: Vec::new(),
        devices: Vec::new(),
        network: None,
        service: None,
        scratch: if on_disk {
            let dir = test_dir.join("scratch");
            fs::create_dir_all(&dir).map_err(|e| format!("create {}: {e}", dir.display()))?;
            Scratch::Disk { dir, bytes: memory }
        } else {
            Scratch::Memory { bytes: memory }
        },
        program: Some(Program {
            argv: ["/bin/sh", "-c", ":"].map(str::to_owned).to_vec(),
            env: [("PATH", "/usr/bin:/bin")].into_iter().collect(),
            cwd: "/work".into(),
            stdin: false,
            tty: None,
        }),
        files: Vec::new(),
        limits: Limits {
            cpu: MilliCpu(0),
            memory,
            memory_reserved: None,
            pids: 32,
            nofile: 256,
            io_bytes_per_s: 0,
            timeout: None,
            log_bytes: 0,
        },
        workload: None,
        hostname: "trial".into(),
        logs: test_dir.join("logs"),
        lanes: 0,
        forbids_setuid: false,
        reuses_scratch: false,
        monitor: None,
        lease: None,
    })
}

fn capability(name: &str, required: bool, finding: Finding, lost: &str) -> Capability {
    let (works, found, lost) = match finding {
        Finding::Works(found) => (true, found, ""),
        Finding::Fails(found) => (false, found, lost),
    };
    Capability {
        name: name.into(),
        works,
        lost: lost.into(),
        found,
        required,
    }
}
