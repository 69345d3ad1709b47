//! One test case: a failpoint, an action, a workload that triggers it, and the postconditions.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use prism_e2e::{
    Acknowledged, ExpectedSandboxes, Leftovers, Oracle, Output, Server, TIMEOUT, TestEnv, until,
};
use prism_failpoints::{Point, Process};

use super::plan::{Action, Scenario, plan};
use super::{grown, image, shards, work};

/// Text that every report of an injected disk error contains.
const EIO_MESSAGE: &str = "Input/output error";

/// A failpoint and the action to inject at it.
#[derive(Clone, Copy, Debug)]
pub struct Case {
    pub point: &'static Point,
    pub action: Action,
}

/// Observations from one case.
#[derive(Clone, Debug)]
pub struct CaseResult {
    /// What happened to the process that hit the fault.
    pub ending: &'static str,
    /// Names of the failpoints that were reached.
    pub reached: BTreeSet<String>,
    pub acknowledged: Acknowledged,
    /// Number of restarts after the fault.
    pub restarts: u64,
}

/// The server, oracle and files of a running case.
struct Fixture {
    server: Server,
    oracle: Option<Oracle>,
    leftovers: Leftovers,
    archive: String,
    trace_file: PathBuf,
    fault: String,
}

impl Case {
    pub fn scenario(&self) -> Scenario {
        plan(self.point, self.action).0
    }

    /// The case in `PRISM_FAULTS` syntax.
    pub fn fault(&self) -> String {
        let (_, hit) = plan(self.point, self.action);
        format!("{}={}@{hit}", self.point.name, self.action.name())
    }

    pub fn run(&self) -> Result<CaseResult> {
        let place = TestEnv::new();
        let mut fixture = Fixture {
            archive: image::write(&place),
            trace_file: place.path().join("seen"),
            fault: self.fault(),
            server: Server::not_started(place),
            oracle: None,
            leftovers: Leftovers::default(),
        };
        let outcome = match self.scenario() {
            Scenario::Run => self.run_command(&fixture),
            _ => self.run_server(&mut fixture),
        };
        outcome.with_context(|| format!("\n{}", tail_of(&fixture.server.place.logs())))
    }

    fn run_server(&self, fixture: &mut Fixture) -> Result<CaseResult> {
        self.prepare(fixture)?;
        let trace_file = fixture.trace_file.to_string_lossy().into_owned();
        let env = [
            ("PRISM_FAULTS", fixture.fault.as_str()),
            ("PRISM_FAULTS_SEEN", &trace_file),
        ];
        let started = fixture.server.try_start(&[], &env);
        let mut errors = String::new();
        let ending = match started {
            Err(output) => {
                self.check_exit(&output)?;
                errors.push_str(&output.stderr);
                "ended at its start"
            }
            Ok(()) => self.run_workload(fixture, &mut errors)?,
        };
        self.check_fired(fixture)?;
        if self.action == Action::Eio {
            self.check_error_reported(fixture, &errors)?;
        }
        let lost = self.point.process == Process::Supervisor || self.scenario() != Scenario::Work;
        let expected = if lost {
            ExpectedSandboxes::MayBeLost
        } else {
            ExpectedSandboxes::Live
        };
        self.check_recovery(fixture, expected)?;
        Ok(CaseResult {
            ending,
            reached: reached_points(&fixture.trace_file),
            acknowledged: fixture
                .oracle
                .as_ref()
                .map(Oracle::acknowledged)
                .unwrap_or_default(),
            restarts: 1,
        })
    }

    /// Prepares the data directory that the scenario needs before the fault is armed.
    fn prepare(&self, fixture: &mut Fixture) -> Result<()> {
        match self.scenario() {
            Scenario::LargeLog => {
                fixture.oracle = Some(grown::copy_into(&fixture.server.place));
                return Ok(());
            }
            Scenario::FlatBlobs => {
                fixture.server.restart();
                fixture.server.stop();
                return shards::plant(&fixture.server.place.data());
            }
            Scenario::Restart | Scenario::TornWrite => {}
            _ => return Ok(()),
        }
        fixture.server.restart();
        let api = fixture.server.api().clone();
        let mut oracle = Oracle::new(&api, "before")?;
        let failure = work::mixed(&mut oracle, &api, &fixture.archive);
        ensure!(failure.is_empty(), "before the fault: {failure:?}");
        fixture.leftovers.record(&fixture.server.place);
        oracle.check(&api, ExpectedSandboxes::Live)?;
        fixture.oracle = Some(oracle);
        fixture.server.kill();
        fixture.server.place.kill_all();
        let data = fixture.server.place.data();
        if self.scenario() == Scenario::TornWrite {
            let (segment, end) = grown::tail(&fixture.server.place);
            let path = data.join(format!("store/log/{segment:020}.seg"));
            let file = fs::OpenOptions::new().write(true).open(path)?;
            file.write_all_at(&[0xa5; 100], end)?;
        }
        fs::write(data.join("store/vote.tmp"), "half of it")?;
        fs::create_dir_all(data.join("worker/scratch/nobody"))?;
        fs::create_dir_all(data.join("worker/scratch/s.00000000000000000000000001"))?;
        Ok(())
    }

    /// Runs the workload until the fault fires. Returns what happened to the affected process.
    fn run_workload(&self, fixture: &mut Fixture, errors: &mut String) -> Result<&'static str> {
        let api = fixture.server.api().clone();
        fixture.leftovers.record(&fixture.server.place);
        if fixture.oracle.is_none() {
            // The very first request may trigger the fault.
            fixture.oracle = Oracle::new(&api, "case")
                .map_err(|e| errors.push_str(&format!("{e:#}")))
                .ok();
        }
        if let Some(oracle) = &mut fixture.oracle {
            let failure = match self.scenario() {
                Scenario::LargeLog => work::large_jobs(oracle, &api, 5),
                Scenario::JournalRewrite => work::long_execs(oracle, &api, 8),
                Scenario::Output => work::large_output(oracle, &api),
                _ => work::mixed(oracle, &api, &fixture.archive),
            };
            errors.push_str(&failure.join("\n"));
        }
        if self.scenario() == Scenario::Shutdown {
            let output = fixture.server.stop();
            ensure!(output.code == Some(0), "{}", output.stderr);
            return Ok("ended as told");
        }
        if self.scenario() == Scenario::FlatBlobs {
            shards::await_pass(|| self.fired(fixture))?;
        }
        until(&format!("{} to happen", fixture.fault), || {
            self.fired(fixture).then_some(())
        });
        if self.is_fatal() {
            let output = fixture.server.wait_for_exit();
            errors.push_str(&output.stderr);
            self.check_exit(&output)?;
            return Ok("ended");
        }
        self.check_survival(fixture, errors)
    }

    /// Whether this fault must terminate `prismd`.
    fn is_fatal(&self) -> bool {
        let daemon = self.point.process == Process::Daemon;
        daemon && (self.action.is_fatal() || self.point.name.starts_with("raft."))
    }

    /// After a fault in one component or in the supervisor, the server must either keep working or exit with an error.
    fn check_survival(&self, fixture: &mut Fixture, errors: &mut String) -> Result<&'static str> {
        let api = fixture.server.api().clone();
        let Some(oracle) = &mut fixture.oracle else {
            bail!("it lives, and gave no token: {errors}");
        };
        let works = oracle
            .submit(&api, 3)
            .and_then(|_| oracle.check(&api, ExpectedSandboxes::MayBeLost));
        match works {
            Ok(()) => {
                let in_supervisor = self.point.process == Process::Supervisor;
                fixture.server.kill();
                Ok(if in_supervisor {
                    "its supervisor was replaced"
                } else {
                    "refused one request and went on"
                })
            }
            Err(_) if exits_soon(&mut fixture.server) => {
                let output = fixture.server.wait_for_exit();
                errors.push_str(&output.stderr);
                self.check_exit(&output)?;
                Ok("ended")
            }
            Err(e) => Err(e).context("it lives on and does not work"),
        }
    }

    fn fired(&self, fixture: &Fixture) -> bool {
        let text = fs::read_to_string(&fixture.trace_file).unwrap_or_default();
        text.contains(&format!("failed {}\n", fixture.fault))
    }

    fn check_fired(&self, fixture: &Fixture) -> Result<()> {
        ensure!(self.fired(fixture), "the point was not passed");
        Ok(())
    }

    /// Checks that the exit status matches the injected action.
    fn check_exit(&self, output: &Output) -> Result<()> {
        let Output { code, stderr, .. } = output;
        let daemon = self.point.process == Process::Daemon;
        match self.action {
            Action::Abort | Action::Kill if daemon => ensure!(code.is_none(), "{code:?}: {stderr}"),
            Action::Eio => {
                ensure!(code.is_some_and(|c| c != 0), "{code:?}: {stderr}");
                ensure!(!stderr.contains("panicked at"), "{stderr}");
            }
            _ => ensure!(*code != Some(0), "{stderr}"),
        }
        Ok(())
    }

    /// Checks that the disk error appears in a response, on stderr or in the supervisor's log.
    fn check_error_reported(&self, fixture: &Fixture, errors: &str) -> Result<()> {
        // The failpoint's own message does not name the error. A failure at these two points loses
        // nothing, so it is not reported.
        let quiet = ["sup.leave.before_remove", "sup.output.before_remove"];
        let is_reported =
            errors.contains(EIO_MESSAGE) || fixture.server.place.logs().contains(EIO_MESSAGE);
        ensure!(
            is_reported || quiet.contains(&self.point.name),
            "nobody tells of the disk: {errors}"
        );
        Ok(())
    }

    /// Restarts without faults. Checks that acknowledged work exists, new work runs and shutdown leaks nothing.
    fn check_recovery(&self, fixture: &mut Fixture, sandboxes: ExpectedSandboxes) -> Result<()> {
        fixture.leftovers.record(&fixture.server.place);
        if let Err(failure) = fixture.server.try_start(&[], &[]) {
            bail!("it does not start again: {}", failure.stderr);
        }
        if self.scenario() == Scenario::FlatBlobs {
            shards::await_moved(&fixture.server.place.data())?;
        }
        let api = fixture.server.api().clone();
        let oracle = match &mut fixture.oracle {
            Some(oracle) => oracle,
            None => fixture.oracle.insert(Oracle::new(&api, "after")?),
        };
        oracle.submit(&api, 3).context("new work")?;
        oracle.check(&api, sandboxes)?;
        let sandbox = oracle.sandbox(&api).context("a new sandbox")?;
        oracle
            .write_file(&api, sandbox, b"new")
            .context("a new file")?;
        fixture.leftovers.record(&fixture.server.place);
        let output = fixture.server.stop();
        ensure!(output.code == Some(0), "its end: {}", output.stderr);
        fixture.leftovers.assert_none(&fixture.server.place);
        check_no_temp_files(&fixture.server.place.data())
    }

    /// Runs `prismctl run` with the fault, then again without it.
    fn run_command(&self, fixture: &Fixture) -> Result<CaseResult> {
        let place = &fixture.server.place;
        let file = place.write(
            "job.yaml",
            "job: case\ncommand: [echo, ok]\narray: 12\nresources: {cpu: 50m, memory: 32Mi}\n",
        );
        let run = || {
            let mut command = place.command("prismctl");
            command.args(["run", &file, "-o", "json"]);
            command
        };
        let mut armed = run();
        armed
            .env("PRISM_FAULTS", &fixture.fault)
            .env("PRISM_FAULTS_SEEN", &fixture.trace_file);
        let output = place.launch(armed).wait(TIMEOUT);
        self.check_fired(fixture)?;
        match self.action {
            Action::Eio => {
                ensure!(
                    output.code == Some(1),
                    "{:?}: {}",
                    output.code,
                    output.stderr
                );
                ensure!(output.stderr.contains(EIO_MESSAGE), "{}", output.stderr);
            }
            Action::Panic => ensure!(output.code != Some(0), "{}", output.stderr),
            _ => ensure!(
                output.code.is_none(),
                "{:?}: {}",
                output.code,
                output.stderr
            ),
        }
        let again = place.launch(run()).wait(TIMEOUT);
        ensure!(
            again.code == Some(0),
            "again: {:?}: {}",
            again.code,
            again.stderr
        );
        let job = again.json();
        ensure!(
            job["counts"]["completed"] == 12 && job["counts"]["total"] == 12,
            "{job}"
        );
        Leftovers::default().assert_none(place);
        Ok(CaseResult {
            ending: "ended",
            reached: reached_points(&fixture.trace_file),
            acknowledged: Acknowledged {
                jobs: 1,
                tasks: 12,
                ..Acknowledged::default()
            },
            restarts: 1,
        })
    }
}

/// Waits up to 10 seconds for a failing server to exit, and returns whether it did.
fn exits_soon(server: &mut Server) -> bool {
    let deadline = Instant::now() + Duration::from_secs(10);
    while !server.has_exited() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(20));
    }
    server.has_exited()
}

/// Reads the names of the reached failpoints from a `PRISM_FAULTS_SEEN` file.
fn reached_points(trace_file: &Path) -> BTreeSet<String> {
    let text = fs::read_to_string(trace_file).unwrap_or_default();
    let names = text.lines().filter_map(|l| l.strip_prefix("passed "));
    names.map(str::to_owned).collect()
}

/// Checks that startup removed all partially written files.
fn check_no_temp_files(data: &Path) -> Result<()> {
    let mut left = Vec::new();
    for dir in [
        "",
        "store",
        "store/log",
        "worker/jobs",
        "worker/sandboxes",
        "worker/snapshots",
        "images/incoming",
        "images/tmp",
        "images/images",
        "supervisor",
    ] {
        for entry in fs::read_dir(data.join(dir)).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_temporary =
                name.starts_with('.') || name.ends_with(".tmp") || name.ends_with(".new");
            if is_temporary || ["images/incoming", "images/tmp"].contains(&dir) {
                left.push(format!("{dir}/{name}"));
            }
        }
    }
    ensure!(left.is_empty(), "left behind: {left:?}");
    Ok(())
}

/// The last 3,000 bytes of `text`, for failure messages.
fn tail_of(text: &str) -> &str {
    let mut start = text.len().saturating_sub(3_000);
    while !text.is_char_boundary(start) {
        start += 1;
    }
    &text[start..]
}
