//! Compares the usage ledger with the kernel's cgroup counters.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use prism_e2e::cluster::{
    IGNORE_PRESSURE, LOOPBACK, Worker, bootstrap_server, joined, leader, list, voters, wait_healthy,
};
use prism_e2e::{Server, descendants, supervisor, until, until_within};
use prism_test_kit::long;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

const WAIT: Duration = Duration::from_secs(120);
const CPUACCT: &str = "/sys/fs/cgroup/cpuacct";
/// Stops until the test has found its cgroup.
const PROGRAM: &str =
    "sh -c 'kill -STOP $$; i=0; while [ $((i+=1)) -lt 999999999 ]; do :; done'; exit 1";

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// A process and the cgroup that counts its CPU time.
struct CountedProcess {
    pid: u32,
    cgroup: PathBuf,
    is_temporary: bool,
}

impl CountedProcess {
    fn new(pid: u32) -> Option<Self> {
        let is_v1 = Path::new(CPUACCT).exists();
        let (root, marker) = if is_v1 {
            (CPUACCT, "cpuacct")
        } else {
            ("/sys/fs/cgroup", "0::")
        };
        let cgroup_of = |pid: u32| {
            let table = read(format!("/proc/{pid}/cgroup"));
            let line = table.lines().find(|line| line.contains(marker))?;
            Some(Path::new(root).join(line.split_once(":/")?.1))
        };
        let mut cgroup = cgroup_of(pid)?;
        // Work without a CPU limit does not join a combined `cpu,cpuacct` hierarchy.
        let is_temporary = cgroup == cgroup_of(std::process::id())?;
        if is_temporary {
            cgroup.push(format!("metering-test-{pid}"));
            fs::create_dir(&cgroup).ok()?;
        }
        let counted = Self {
            pid,
            cgroup,
            is_temporary,
        };
        if is_temporary {
            fs::write(counted.cgroup.join("cgroup.procs"), pid.to_string()).ok()?;
        }
        Some(counted)
    }

    fn cpu_seconds(&self) -> f64 {
        if let Ok(nanos) = read(self.cgroup.join("cpuacct.usage"))
            .trim()
            .parse::<f64>()
        {
            return nanos / 1e9;
        }
        let stat = read(self.cgroup.join("cpu.stat"));
        let micros = stat.lines().find_map(|it| it.strip_prefix("usage_usec "));
        micros.expect("a counter").parse::<f64>().expect("a number") / 1e6
    }

    fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(self.pid.cast_signed()).expect("a PID");
        kill_process(pid, signal).expect("a live process");
    }
}

impl Drop for CountedProcess {
    fn drop(&mut self) {
        if self.is_temporary {
            // The process may have exited.
            let _ = fs::write(self.cgroup.join("../cgroup.procs"), self.pid.to_string());
            let _ = fs::remove_dir(&self.cgroup);
        }
    }
}

fn recorded_seconds(server: &Server) -> f64 {
    let rows = list(server, "/api/v1/usage");
    rows.iter()
        .filter_map(|row| row["cpu_hours"].as_f64())
        .sum::<f64>()
        * 3_600.0
}

/// Starts a job and a workload. Returns the job and the PIDs of both programs.
fn start_work(server: &Server, worker: &Worker) -> (String, Vec<u32>) {
    let (command, resources) = (["sh", "-c", PROGRAM], json!({"cpu": "500m"}));
    let job = server
        .submit(&json!({"job": "busy", "retries": 0, "command": command, "resources": resources}));
    let spec = json!({"workload": "busy", "command": command, "resources": resources});
    let spec = server.place.write("busy.yaml", spec.to_string());
    server.ctl(&["workload", "apply", &spec]).expect(0);
    let pids = until("both programs stop themselves", || {
        let all = descendants(supervisor(&worker.place.data())?.pid);
        let mut pids = Vec::from_iter(all.iter().map(|it| it.pid));
        pids.retain(|pid| read(format!("/proc/{pid}/stat")).contains("(sh) T"));
        (pids.len() == 2).then_some(pids)
    });
    (job, pids)
}

#[test]
#[long]
fn cpu_time_agrees_with_the_cgroups_across_a_leader_kill() {
    let first = bootstrap_server("s1", &[LOOPBACK]);
    let [second, third] = ["s2", "s3"].map(|name| joined(&first, name, &[LOOPBACK]));
    until("three voters", || (voters(&first) == 3).then_some(()));
    let worker = Worker::joined(&first, "w1", &[IGNORE_PRESSURE]);
    for server in ["s1", "s2", "s3"] {
        wait_healthy(&first, server);
        first.ctl(&["node", "cordon", server]).expect(0);
    }
    let (job, pids) = start_work(&first, &worker);
    let programs: Option<Vec<_>> = pids.into_iter().map(CountedProcess::new).collect();
    let Some(programs) = programs else {
        prism_test_kit::skip_optional!("this account has no cgroups");
    };
    let counted = || {
        programs
            .iter()
            .map(CountedProcess::cpu_seconds)
            .sum::<f64>()
    };
    let baseline = counted();
    for program in &programs {
        program.signal(Signal::CONT);
    }
    until_within(WAIT, "running work is recorded", || {
        (recorded_seconds(&first) > 2.0).then_some(())
    });

    let old = leader(&first).expect("a leader");
    let mut servers = [first, second, third];
    let index = ["s1", "s2", "s3"]
        .iter()
        .position(|name| *name == old)
        .expect("a server");
    servers.swap(0, index);
    servers[0].kill();
    let (survivor, at_kill) = (&servers[1], counted());
    until_within(WAIT, "the work goes on", || {
        (counted() > at_kill + 6.0).then_some(())
    });
    for program in &programs {
        program.signal(Signal::STOP);
    }
    let expected = counted() - baseline;
    until_within(WAIT, "the new leader catches up", || {
        (recorded_seconds(survivor) > expected * 0.98).then_some(())
    });

    // The result repeats the CPU time that the readings have covered.
    for program in &programs {
        program.signal(Signal::KILL);
    }
    survivor.finished(&job);
    let recorded = recorded_seconds(survivor);
    assert!(
        (recorded / expected - 1.0).abs() < 0.02,
        "recorded {recorded} s, but the cgroups counted {expected} s"
    );
}
