//! Kills `prismd`, its supervisor, both, or `prismctl run` at random times under load. Recovery must preserve acknowledged work,
//! record one result per task and leak nothing.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use prism_e2e::chaos::{Daemon, Load, LoadStats, Random, work};
use prism_e2e::{Api, ExpectedSandboxes, Leftovers, Oracle, Process, TestEnv, until};
use prism_test_kit::{every_test, long};
use serde_json::Value;

every_test!(also_as_user);

/// Number of rounds, given the counts for root and for the repeat run as an unprivileged user. One
/// sixth without `--long`.
fn rounds(root: u32, user: u32) -> u32 {
    let is_root = rustix::process::geteuid().is_root();
    let all = if is_root { root } else { user };
    match prism_e2e::is_long() {
        true => all,
        false => all.div_ceil(6),
    }
}

/// The process to kill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victim {
    Prismd,
    Supervisor,
    Both,
}

impl Victim {
    fn sandboxes(self) -> ExpectedSandboxes {
        match self {
            Self::Prismd => ExpectedSandboxes::Live,
            Self::Supervisor | Self::Both => ExpectedSandboxes::MayBeLost,
        }
    }
}

/// One round of load, kill and recovery.
struct Round<'r> {
    daemon: &'r mut Daemon,
    random: &'r mut Random,
    victim: Victim,
}

impl Round<'_> {
    /// Kills the victim under load and restarts it, then waits until orphaned processes are stopped.
    fn run(&mut self, oracle: &mut Oracle, sandbox: Option<usize>) -> LoadStats {
        let stop = AtomicBool::new(false);
        let api = self.daemon.api().clone();
        let load = Load {
            tasks: 150 + self.random.below(150),
            jobs: 12,
            sandbox,
        };
        let delay = self.random.duration_below(350);
        let mut choices = Random::with_seed("load", self.random.next_u64());
        let (orphans, stats) = std::thread::scope(|scope| {
            let loading = scope.spawn(|| load.run(oracle, &api, &mut choices, &stop));
            // The delay is a random test input. The checks must hold for any value.
            std::thread::sleep(delay);
            let orphans = self.kill();
            stop.store(true, Ordering::Relaxed);
            (orphans, loading.join().expect("the load does not panic"))
        });
        if self.victim != Victim::Supervisor {
            self.daemon.start().expect("it starts again");
        }
        self.daemon.supervisor();
        until("the orphans to be stopped", || {
            (!orphans.iter().any(|o| o.is_alive())).then_some(())
        });
        stats
    }

    fn kill(&mut self) -> Vec<Process> {
        let mut orphans = Vec::new();
        if self.victim == Victim::Both && self.random.below(2) == 0 {
            self.daemon.kill();
        }
        if self.victim != Victim::Prismd {
            orphans = self.daemon.kill_supervisor();
        }
        if self.victim != Victim::Supervisor {
            self.daemon.kill();
        }
        orphans
    }
}

/// Asserts that no task of these jobs took more attempts than the kills can explain.
fn check_attempts(api: &Api, jobs: &[String], max: u64) {
    for job in jobs {
        let path = format!("/api/v1/jobs/{job}/results");
        let text = api.get(&path).expect(200).text();
        for line in text.lines() {
            let result: Value = serde_json::from_str(line).expect("a result is JSON");
            let attempt = result["attempt"].as_u64().expect("a number");
            assert!((1..=max).contains(&attempt), "{result}");
        }
    }
}

/// Kills the victim repeatedly. Verifies each round's acknowledged work after that round, and all of it at the end.
fn recover(victim: Victim, rounds: u32) {
    let started = Instant::now();
    let mut random = Random::new(&format!("recoveries of {victim:?}"));
    let mut daemon = Daemon::new();
    daemon.start().expect("it starts");
    let mut long_lived = Oracle::new(daemon.api(), "keeper").expect("an oracle");
    let mut sandbox = long_lived.sandbox(daemon.api()).expect("a sandbox");
    let mut leftovers = Leftovers::default();
    leftovers.record(&daemon.place);
    let mut oracles = Vec::new();
    let mut sweeps = Vec::new();
    for n in 0..rounds {
        if n % 8 == 3 {
            sweeps.push(work::submit_sweep(&long_lived.api(daemon.api())));
        }
        let mut oracle = Oracle::new(daemon.api(), &format!("r{n}")).expect("an oracle");
        let content = format!("round {n}");
        long_lived
            .write_file(daemon.api(), sandbox, content.as_bytes())
            .expect("a file");
        let round_sandbox = (n % 5 == 0).then(|| oracle.sandbox(daemon.api()).expect("a sandbox"));
        let mut round = Round {
            daemon: &mut daemon,
            random: &mut random,
            victim,
        };
        let stats = round.run(&mut oracle, round_sandbox);
        let api = daemon.api().clone();
        let checked = oracle.check(&api, victim.sandboxes());
        checked.unwrap_or_else(|e| panic!("round {n}: {e:?}\n{}", daemon.stderr()));
        check_attempts(&oracle.api(&api), &stats.ids, 3);
        if victim != Victim::Prismd {
            long_lived
                .check(&api, ExpectedSandboxes::MayBeLost)
                .expect("a reason");
            wait_sandboxes_lost(&long_lived.api(&api));
            sandbox = long_lived.sandbox(&api).expect("a sandbox");
        }
        oracles.push(oracle);
    }
    let api = daemon.api().clone();
    for oracle in oracles.iter_mut().chain([&mut long_lived]) {
        oracle
            .check(&api, victim.sandboxes())
            .expect("all is there");
    }
    sweeps
        .iter()
        .for_each(|id| work::check_sweep(&long_lived.api(&api), id));
    let tasks: u64 = oracles.iter().map(|o| o.acknowledged().tasks).sum();
    daemon.place.assert_no_panic();
    shutdown(&mut daemon, &leftovers);
    println!(
        "recoveries of {victim:?}: {rounds}, {tasks} tasks acknowledged, 0 lost, 0 doubled, {} s",
        started.elapsed().as_secs()
    );
}

/// Waits until no sandbox is reported as running after its supervisor died.
fn wait_sandboxes_lost(api: &Api) {
    until("every sandbox to be lost or stopped", || {
        let list = api.get("/api/v1/sandboxes?limit=1000").expect(200).json();
        let all = list["items"].as_array().expect("a list").iter();
        let running = all.filter(|s| s["status"] == "RUNNING").count();
        (running == 0).then_some(())
    });
}

/// Stops the daemon gracefully and checks for leaks.
fn shutdown(daemon: &mut Daemon, leftovers: &Leftovers) {
    daemon.stop().expect("it runs").expect(0);
    leftovers.assert_none(&daemon.place);
}

#[test]
#[long]
fn prismd_is_killed_under_load_and_nothing_is_lost() {
    recover(Victim::Prismd, rounds(80, 24));
}

#[test]
#[long]
fn the_supervisor_is_killed_under_load_and_its_work_is_retried() {
    recover(Victim::Supervisor, rounds(50, 14));
}

#[test]
#[long]
fn both_are_killed_under_load_and_nothing_is_lost() {
    recover(Victim::Both, rounds(40, 12));
}

#[test]
fn a_killed_prismctl_run_resumes() {
    let mut random = Random::new("recoveries of prismctl run");
    let place = TestEnv::new();
    let runs = rounds(5, 2);
    for n in 0..runs {
        work::run_with_kills(&mut random, &place, &format!("run-{n}"), 6);
    }
    place.assert_no_panic();
    println!(
        "recoveries of prismctl run: {}, 0 lost, 0 doubled",
        runs * 6
    );
}
