//! Runs shell commands with a separate home directory.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use prism_client::Client;

use crate::servers;

pub struct Shell {
    home: tempfile::TempDir,
    daemons: Vec<Child>,
}

impl Shell {
    pub fn new() -> Result<Self> {
        Ok(Self {
            home: tempfile::tempdir()?,
            daemons: Vec::new(),
        })
    }

    pub fn home(&self) -> &Path {
        self.home.path()
    }

    /// Builds a command with a clean environment that points to this home directory and its Docker daemon.
    pub fn command(&self, program: &str) -> Result<Command> {
        let mut command = Command::new(program);
        command
            .env_clear()
            .env("HOME", self.home())
            .env("XDG_CONFIG_HOME", self.home().join("config"))
            .env(
                "PATH",
                format!(
                    "{}:{}",
                    servers::bin_dir()?.display(),
                    prism_spec::TASK_PATH
                ),
            )
            .env(
                "DOCKER_HOST",
                format!("unix://{}/docker.sock", self.home().display()),
            )
            .current_dir(self.home())
            .stdin(Stdio::null());
        Ok(command)
    }

    /// Runs a shell script and returns its duration.
    pub fn time(&self, script: &str) -> Result<Duration> {
        timed(self.command("sh")?.args(["-ec", script]))
    }

    /// Writes `image.tar` from programs of this host and files of the home directory, each separated by spaces.
    pub fn write_image(&self, name: &str, programs: &str, files: &str) -> Result<()> {
        let script = include_str!("image.sh");
        self.time(&format!(
            "IMAGE={name} PROGRAMS='{programs}' FILES='{files}'\n{script}"
        ))
        .map(drop)
    }

    /// Moves this thread, and the threads and programs that it starts later, to a network namespace that has only loopback.
    /// Needs root.
    pub fn isolate_network(&mut self) -> Result<()> {
        self.daemon(
        "unshare --net sh -c 'ip link set lo up; ln -s /proc/$$/ns/net net; exec sleep infinity'",
        "test -e net",
    )?;
        rustix::thread::move_into_link_name_space(
            std::os::fd::AsFd::as_fd(&std::fs::File::open(self.home().join("net"))?),
            None,
        )?;
        Ok(())
    }

    /// Starts `prismd dev` in `data`, and returns its client and PID. Needs a Tokio context.
    pub fn start_prismd(&mut self, flags: &str) -> Result<(Client, u32)> {
        self.start_prismd_from(&servers::bin_dir()?, flags)
    }

    /// Like [`Self::start_prismd`], for the `prismd` in the directory `programs`.
    pub fn start_prismd_from(&mut self, programs: &Path, flags: &str) -> Result<(Client, u32)> {
        let prismd = std::path::absolute(programs.join("prismd"))?;
        self.daemon(
            &format!(
                "'{}' dev --data-dir data --api 127.0.0.1:0 --pressure-threshold 0.97 {flags}",
                prismd.display()
            ),
            "grep -q 'prismd is ready' log",
        )?;
        let (api, token) = self.prismd_access()?;
        Ok((
            Client::new(&api, Some(&token), servers::PROCESS_TIMEOUT)?,
            self.last_pid()?,
        ))
    }

    /// The URL and token of the running `prismd`.
    pub fn prismd_access(&self) -> Result<(String, String)> {
        let log = std::fs::read_to_string(self.home().join("log"))?;
        let (api, _) =
            servers::parse_addresses(&log).context("prismd did not print its address")?;
        let token = servers::token_of(self.home()).context("prismd wrote no token")?;
        Ok((api, token))
    }

    /// Stops the daemons in reverse order.
    pub fn stop_daemons(&mut self) {
        use rustix::process::{Pid, Signal, kill_process};
        while let Some(mut daemon) = self.daemons.pop() {
            // It may have exited already.
            let _ = kill_process(Pid::from_child(&daemon), Signal::TERM);
            let _ = daemon.wait();
        }
    }

    /// The PID of the daemon that was started last.
    pub fn last_pid(&self) -> Result<u32> {
        Ok(self.daemons.last().context("no daemon was started")?.id())
    }

    /// Starts a daemon that runs until the shell is dropped, and waits for the `ready` command to succeed.
    pub fn daemon(&mut self, line: &str, ready: &str) -> Result<()> {
        self.daemons.push(
            self.command("sh")?
                .args(["-c", &format!("exec {line} >> log 2>&1")])
                .spawn()?,
        );
        self.time(&format!("for _ in $(seq 300); do {ready} 2> /dev/null && exit; sleep 0.1; done; cat log >&2; false")).map(drop)
    }
}

/// Runs a command and returns its duration. Fails if the command fails.
pub fn timed(command: &mut Command) -> Result<Duration> {
    let start = Instant::now();
    let output = command.output()?;
    ensure!(
        output.status.success(),
        "{}(scripts/setup-test-host --long installs what benches need)",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(start.elapsed())
}

impl Drop for Shell {
    fn drop(&mut self) {
        self.stop_daemons();
    }
}
