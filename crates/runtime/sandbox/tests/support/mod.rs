//! Runtime test harness: an entry point that can act as supervisor or daemon, a test runner and
//! temporary runtimes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

use prism_runtime::{Exec, Image, Isolation, Launch, Limits, Program, RunEvent, Runtime, Scratch};
use prism_sandbox::{Config, ProcessRuntime};
use prism_types::{Bytes, MilliCpu, RunId, RunReport, TimeMs};

/// Timeout for every wait. An emulated host needs minutes to run all probes at once.
const WAIT_TIMEOUT: Duration = Duration::from_secs(300);

/// A runtime in its own directory, with the events that it has emitted. Shut down on drop.
pub struct Node {
    pub dir: PathBuf,
    pub runtime: Option<Arc<ProcessRuntime>>,
    event_log: Arc<EventLog>,
    temp_dir: Option<tempfile::TempDir>,
}

#[derive(Default)]
struct EventLog {
    events: Mutex<Vec<RunEvent>>,
    changed: Condvar,
}

impl Node {
    pub fn new() -> Self {
        let temp_dir = tempfile::Builder::new()
            .prefix("prism-node-")
            .tempdir()
            .unwrap();
        let mut node = Self::at(temp_dir.path().to_owned());
        node.temp_dir = Some(temp_dir);
        node
    }

    pub fn at(dir: PathBuf) -> Self {
        let mut node = Self {
            dir,
            runtime: None,
            event_log: Arc::default(),
            temp_dir: None,
        };
        node.open();
        node
    }

    /// Opens or reopens the runtime with an empty event log.
    pub fn open(&mut self) {
        self.event_log = Arc::default();
        let event_log = Arc::clone(&self.event_log);
        let sink = Box::new(move |events: Vec<RunEvent>| {
            event_log.events.lock().unwrap().extend(events);
            event_log.changed.notify_all();
        });
        let mut config = Config::new(self.dir.join("run"), sink);
        config.idle_exit = Duration::from_secs(5);
        self.runtime = Some(ProcessRuntime::open(config).unwrap());
    }

    pub fn rt(&self) -> &ProcessRuntime {
        self.runtime.as_ref().unwrap()
    }

    /// Waits until `find` returns a value for the events received so far.
    pub fn wait<T>(&self, what: &str, mut find: impl FnMut(&[RunEvent]) -> Option<T>) -> T {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let mut events = self.event_log.events.lock().unwrap();
        loop {
            if let Some(found) = find(&events) {
                return found;
            }
            let remaining = deadline.saturating_duration_since(Instant::now());
            assert!(
                !remaining.is_zero(),
                "waited too long for {what}: {events:?}"
            );
            events = self
                .event_log
                .changed
                .wait_timeout(events, remaining)
                .unwrap()
                .0;
        }
    }

    pub fn events(&self) -> Vec<RunEvent> {
        self.event_log.events.lock().unwrap().clone()
    }

    pub fn wait_exit(&self, id: &RunId) -> RunReport {
        self.wait(&format!("the end of {id}"), |events| {
            events.iter().find_map(|e| match e {
                RunEvent::Exited { id: i, report } if i == id => Some(report.clone()),
                _ => None,
            })
        })
    }

    pub fn wait_start(&self, id: &RunId) -> u32 {
        self.wait(&format!("the start of {id}"), |events| {
            events.iter().find_map(|e| match e {
                RunEvent::Started { id: i, pid, .. } if i == id => Some(*pid),
                RunEvent::Exited { id: i, report } if i == id => panic!("{i} ended: {report:?}"),
                _ => None,
            })
        })
    }

    /// A task that runs a command line, with a shell.
    pub fn task(&self, name: &str, isolation: Isolation, script: &str) -> Launch {
        let mut launch = self.sandbox(name);
        launch.isolation = isolation;
        launch.program = Some(self.program(isolation, &["/bin/sh", "-c", script]));
        launch
    }

    pub fn program(&self, isolation: Isolation, argv: &[&str]) -> Program {
        let cwd = match isolation {
            Isolation::Sandboxed | Isolation::MicroVm => "/work".to_owned(),
            Isolation::Plain => self.dir.join("plain").to_string_lossy().into_owned(),
        };
        Program {
            argv: argv.iter().map(|a| (*a).to_owned()).collect(),
            env: [("PATH", "/usr/bin:/bin")].into_iter().collect(),
            cwd,
            stdin: false,
            tty: None,
        }
    }

    pub fn sandbox(&self, name: &str) -> Launch {
        Launch {
            lanes: 0,
            forbids_setuid: false,
            reuses_scratch: false,
            monitor: None,
            lease: None,
            id: id(name),
            isolation: Isolation::Sandboxed,
            image: Image::Host,
            layers: Vec::new(),
            volumes: Vec::new(),
            devices: Vec::new(),
            network: None,
            service: None,
            scratch: Scratch::Memory {
                bytes: Bytes(64 << 20),
            },
            program: None,
            files: Vec::new(),
            limits: Limits {
                cpu: MilliCpu(0),
                memory: Bytes(256 << 20),
                memory_reserved: None,
                pids: 256,
                nofile: 1024,
                io_bytes_per_s: 0,
                timeout: None,
                log_bytes: 16 << 20,
            },
            workload: None,
            hostname: "inside".into(),
            logs: self.logs(name),
        }
    }

    pub fn exec(&self, name: &str, inside: &str, argv: &[&str]) -> Exec {
        Exec {
            id: id(name),
            inside: id(inside),
            program: self.program(Isolation::Sandboxed, argv),
            timeout: None,
            logs: self.logs(name),
            log_bytes: 16 << 20,
        }
    }

    pub fn logs(&self, name: &str) -> PathBuf {
        self.dir.join("logs").join(name)
    }

    /// The retained output of a stream.
    pub fn output(&self, name: &str, stream: &str) -> Vec<u8> {
        segments(&self.logs(name), stream)
            .values()
            .flat_map(|path| std::fs::read(path).unwrap())
            .collect()
    }

    pub fn stdout(&self, name: &str) -> String {
        String::from_utf8_lossy(&self.output(name, "stdout")).into_owned()
    }

    /// Waits until a run's standard output contains `expected`.
    pub fn wait_output(&self, name: &str, expected: &str) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while !self.stdout(name).contains(expected) {
            let out = self.stdout(name);
            assert!(
                Instant::now() < deadline,
                "no {expected:?} in {out:?} of {name}"
            );
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Launches a task and waits for its report.
    pub fn run(&self, launch: Launch) -> RunReport {
        let id = launch.id.clone();
        self.rt().launch(vec![launch]).unwrap();
        let report = self.wait_exit(&id);
        // Older peers carry only the text, so both forms must describe the same conditions.
        let implied = prism_types::RunNotes::from_legacy_detail(&report.detail);
        assert_eq!(report.notes, implied, "{}", report.detail);
        report
    }

    /// The supervisor's PID.
    pub fn supervisor(&self) -> u32 {
        supervisor_of(&self.dir)
    }
}

/// Whether a process has the same command line as its parent.
fn is_fork(pid: u32) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let parent = status
        .lines()
        .find_map(|l| l.strip_prefix("PPid:"))
        .map(|l| l.trim().to_owned())
        .unwrap_or_default();
    let line = |pid: &str| std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    line(&parent) == line(&pid.to_string())
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown();
        }
    }
}

/// The current wall-clock time.
pub fn unix_now() -> TimeMs {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    TimeMs(u64::try_from(since.unwrap().as_millis()).unwrap())
}

pub fn id(name: &str) -> RunId {
    RunId::new(name).unwrap()
}

/// Segment files of a stream by offset.
pub fn segments(dir: &Path, stream: &str) -> BTreeMap<u64, PathBuf> {
    let Ok(entries) = std::fs::read_dir(dir) else {
        return BTreeMap::new();
    };
    entries
        .flatten()
        .filter_map(|e| {
            let name = e.file_name().into_string().ok()?;
            let offset = name.strip_prefix(stream)?.strip_prefix('.')?.parse().ok()?;
            Some((offset, e.path()))
        })
        .collect()
}

/// Finds the PID of the supervisor for a node's directory by searching command lines.
pub fn supervisor_of(dir: &Path) -> u32 {
    let dir = std::fs::canonicalize(dir.join("run")).unwrap();
    for entry in std::fs::read_dir("/proc").unwrap().flatten() {
        let Ok(pid) = entry.file_name().to_string_lossy().parse::<u32>() else {
            continue;
        };
        let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let args: Vec<_> = line.split(|b| *b == 0).collect();
        let matches = args.get(1) == Some(&&b"supervise"[..])
            && args.get(2).is_some_and(|a| {
                std::fs::canonicalize(String::from_utf8_lossy(a).as_ref()).ok() == Some(dir.clone())
            });
        // Init processes are forks of the supervisor and share its command line, so skip forks.
        if matches && !is_fork(pid) {
            return pid;
        }
    }
    panic!("no supervisor of {}", dir.display());
}
