//! Emulates machines with network namespaces. Each is held open by an idle process, configured by shell commands and removed with
//! its test directory.

use std::ffi::OsStr;
use std::fs;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::program::Running;
use crate::test_env::TestEnv;
use crate::wait::until;

/// Set to the test's name in the child process that reruns it in a new network namespace.
const REEXEC_VAR: &str = "PRISM_TEST_INSIDE";

/// Reruns the test `name` alone in a new network namespace with no interfaces up, and calls
/// `inside` there. The child prints the summary that `inside` returns, which proves to the parent
/// that it ran.
///
/// # Panics
/// If the test fails or does not run in the child.
pub fn run_in_netns(name: &str, inside: impl FnOnce() -> String) {
    const END_MARKER: &str = "the test has come to its end: ";
    if std::env::var_os(REEXEC_VAR).is_some_and(|value| value == name) {
        println!("{END_MARKER}{}", inside());
        return;
    }
    let test_binary = std::env::current_exe().expect("this test is a program");
    let output = Command::new("unshare")
        .arg("--net")
        .arg(test_binary)
        .args(["--exact", name, "--nocapture"])
        .env(REEXEC_VAR, name)
        .output()
        .expect("unshare is part of every Debian");
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && out.contains(END_MARKER),
        "{}: {out}{err}",
        output.status
    );
    print!("{out}");
}

/// A network namespace.
#[derive(Debug)]
pub struct Machine {
    holder: Running,
}

impl Machine {
    /// Creates a namespace with only a loopback device, which is down. It is destroyed with `place`
    /// or when the creating thread exits.
    ///
    /// # Panics
    /// If the namespace cannot be created.
    pub fn new(place: &TestEnv) -> Self {
        let mut command = Command::new("unshare");
        command
            .args(["--net", "setpriv", "--pdeathsig", "KILL"])
            .args(["sleep", "14400"])
            .env("PLACE", place.path());
        let holder = place.launch(command);
        let own = fs::read_link("/proc/self/ns/net").expect("we have one");
        until("a namespace", || {
            let ns = fs::read_link(format!("/proc/{}/ns/net", holder.pid())).ok()?;
            (ns != own).then_some(())
        });
        Self { holder }
    }

    /// ID of the process that keeps the namespace alive.
    pub fn pid(&self) -> u32 {
        self.holder.pid()
    }

    /// Builds a command that runs in the namespace with the caller's environment.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["-t", &self.pid().to_string(), "-n", "--"]);
        command.arg(program);
        command
    }

    /// Builds a command for a Prism binary that runs in the namespace with the directories of `place`.
    pub fn prism(&self, place: &TestEnv, program: &str) -> Command {
        let inner = place.command(program);
        let mut command = self.command(inner.get_program());
        command
            .env_clear()
            .env("PRISM_REGISTRIES", "127.0.0.1,localhost")
            .stdin(Stdio::null())
            .current_dir(place.work());
        for (key, value) in inner.get_envs() {
            if let Some(value) = value {
                command.env(key, value);
            }
        }
        command
    }

    /// Runs a shell script in the namespace and returns its stdout.
    ///
    /// # Errors
    /// Fails if any command fails.
    pub fn shell(&self, script: &str) -> Result<String> {
        let mut command = self.command("sh");
        command.args(["-euc", script]);
        run_checked(command, script)
    }
}

/// Runs a shell script in the caller's namespace, with each machine's PID in the named variable.
///
/// # Errors
/// Fails if any command fails.
pub fn connect_machines(machines: &[(&str, &Machine)], script: &str) -> Result<String> {
    let mut command = Command::new("sh");
    command.args(["-euc", script]);
    for (name, machine) in machines {
        command.env(name, machine.pid().to_string());
    }
    run_checked(command, script)
}

fn run_checked(mut command: Command, script: &str) -> Result<String> {
    let output = command.output().context("there is a shell")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{script}: {stderr}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
