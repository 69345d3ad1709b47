//! Runs real servers as local processes and connects to them as a client.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use prism_api::{JoinTokenCreate, MemberRole, routes};
use prism_client::Client;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

/// Time limit for a server to start, which can include receiving a large snapshot.
pub const START_TIMEOUT: Duration = Duration::from_secs(600);
/// Time limit for a server to stop, and for short work to finish.
pub const PROCESS_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for one API request. The client retries an unreachable server until it expires.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the directory of the built binaries.
pub fn bin_dir() -> Result<PathBuf> {
    if let Some(dir) = std::env::var_os("PRISM_BIN_DIR") {
        return Ok(dir.into());
    }
    let exe = std::env::current_exe()?;
    Ok(exe.parent().unwrap_or(Path::new("/")).to_owned())
}

/// A server process, with its directory and addresses.
pub struct Server {
    prismd: PathBuf,
    dir: PathBuf,
    child: Child,
    /// Client for the server's API.
    pub client: Client,
    /// The API URL.
    pub api: String,
    /// The process ID.
    pub pid: u32,
    /// The address that cluster members connect to.
    pub cluster_address: String,
}

impl Server {
    /// Bootstraps a new cluster, with the server's files in `dir`.
    pub async fn bootstrap(dir: &Path) -> Result<Self> {
        Self::bootstrap_from(&bin_dir()?, dir).await
    }

    /// Like [`Self::bootstrap`], but runs the `prismd` in `programs`.
    pub async fn bootstrap_from(programs: &Path, dir: &Path) -> Result<Self> {
        Self::launch_from(programs, dir, &["--bootstrap", "--serf=127.0.0.1:0"]).await
    }

    /// Starts another server that joins the cluster through this one.
    ///
    /// # Errors
    /// Fails if the server does not start or its join is rejected.
    pub async fn start_peer(&self, dir: &Path) -> Result<Self> {
        fs::create_dir_all(dir)?;
        let token = dir.join("token");
        fs::write(&token, self.join_token(1, MemberRole::Server).await?)?;
        let join = format!("--join={}", self.cluster_address);
        let token = format!("--token-file={}", token.display());
        Self::launch(dir, &[&join, &token, "--serf=127.0.0.1:0"]).await
    }

    /// Restarts the server with the same directory and addresses.
    pub async fn restart(&mut self) -> Result<()> {
        let serf = format!("--serf={}", self.cluster_address);
        let join = format!("--join={}", self.cluster_address);
        let api = format!("--api={}", self.api.trim_start_matches("http://"));
        *self = Self::launch(&self.dir, &[&serf, &join, &api]).await?;
        Ok(())
    }

    async fn launch(dir: &Path, args: &[&str]) -> Result<Self> {
        Self::launch_from(&bin_dir()?, dir, args).await
    }

    async fn launch_from(programs: &Path, dir: &Path, args: &[&str]) -> Result<Self> {
        fs::create_dir_all(dir)?;
        let prismd = programs.join("prismd");
        ensure!(
            prismd.exists(),
            "there is no {}; build it with `cargo build --release`, or set PRISM_BIN_DIR",
            prismd.display()
        );
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        let out = dir.join("out");
        let mut command = Command::new(&prismd);
        command
            .env("PRISM_API", "127.0.0.1:0")
            .args([
                "--allow-plain",
                "--pressure-threshold=0.97",
                "--log-level=warn",
            ])
            .arg(format!("--name={name}"))
            .args(args)
            .arg("--data-dir")
            .arg(dir.join("data"))
            .env("HOME", dir)
            .env("XDG_CONFIG_HOME", dir.join("config"))
            .stdin(Stdio::null())
            .stdout(File::create(&out)?)
            .stderr(
                File::options()
                    .create(true)
                    .append(true)
                    .open(dir.join("err"))?,
            );
        let mut child = command.spawn().context("prismd does not start")?;
        let start = Instant::now();
        let text = loop {
            let text = fs::read_to_string(&out)?;
            if text.contains("  try ") {
                break text;
            }
            if let Some(status) = child.try_wait()? {
                bail!("prismd ended with {status}: {}", log(dir));
            }
            if start.elapsed() > START_TIMEOUT {
                child.kill()?;
                bail!("prismd is not ready after {START_TIMEOUT:?}: {}", log(dir));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        let (api, cluster_address) =
            parse_addresses(&text).context("prismd said where it is in other words")?;
        let token = token_of(dir).context("prismd wrote no token")?;
        Ok(Self {
            prismd,
            dir: dir.to_owned(),
            pid: child.id(),
            child,
            client: Client::new(&api, Some(&token), REQUEST_TIMEOUT)?,
            api,
            cluster_address,
        })
    }

    /// Returns a client that retries for up to `timeout`.
    pub fn client_with_timeout(&self, timeout: Duration) -> Result<Client> {
        Ok(Client::new(
            &self.api,
            token_of(&self.dir).as_deref(),
            timeout,
        )?)
    }

    /// Creates a join token that is valid for `uses` joins.
    pub async fn join_token(&self, uses: u32, role: MemberRole) -> Result<String> {
        let body = JoinTokenCreate {
            uses: Some(uses),
            expires_in: Some("1h".to_owned()),
            name: None,
            role: Some(role),
            labels: None,
            from: None,
        };
        let response = self
            .client
            .request(routes::JoinTokenCreate.json(&body))
            .await?;
        let token = response["token"]
            .as_str()
            .context("no token in the answer")?;
        Ok(token.to_owned())
    }

    /// Returns this server's peer list, or an empty list if the request fails.
    pub async fn peers(&self) -> Vec<Value> {
        let response = self.client.request(routes::PeerList).await;
        let items = response.ok().map(|mut response| response["items"].take());
        match items {
            Some(Value::Array(items)) => items,
            _ => Vec::new(),
        }
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Sends SIGTERM and waits for the process to exit.
    ///
    /// # Errors
    /// Fails if the process has to be killed.
    pub fn stop(&mut self) -> Result<()> {
        let pid = i32::try_from(self.pid).ok().and_then(Pid::from_raw);
        if let (Some(pid), None) = (pid, self.child.try_wait()?) {
            kill_process(pid, Signal::TERM)?;
        }
        let start = Instant::now();
        while self.child.try_wait()?.is_none() {
            if start.elapsed() > PROCESS_TIMEOUT {
                self.kill()?;
                bail!("prismd did not end within {PROCESS_TIMEOUT:?} and was killed");
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Stops the server and its supervisor, which would otherwise outlive it.
    pub fn stop_with_work(&mut self) -> Result<()> {
        self.stop()?;
        let ended = Command::new(&self.prismd)
            .args(["end", "--data-dir"])
            .arg(self.dir.join("data"))
            .env("HOME", &self.dir)
            .env("XDG_CONFIG_HOME", self.dir.join("config"))
            .output()?;
        ensure!(
            ended.status.success(),
            "`{} end` failed: {}",
            self.prismd.display(),
            String::from_utf8_lossy(&ended.stderr)
        );
        Ok(())
    }

    /// The standard error of all the server's starts.
    pub fn log(&self) -> String {
        log(&self.dir)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}

/// Parses the API URL and the cluster address from the server's startup output.
pub fn parse_addresses(output: &str) -> Option<(String, String)> {
    let after = |mark: &str, end: char| {
        let from = output.find(mark)? + mark.len();
        let rest = &output[from..];
        Some(rest[..rest.find(end)?].to_owned())
    };
    let api = after("prismd is ready: ", '\n')?;
    Some((api, after("come to ", ';').unwrap_or_default()))
}

/// Reads the token from the context that the server wrote, which is the only one in `dir`.
pub fn token_of(dir: &Path) -> Option<String> {
    let text = fs::read_to_string(dir.join("config/prism/contexts.toml")).ok()?;
    let line = text.lines().find_map(|l| l.strip_prefix("token = \""))?;
    Some(line.trim_end_matches('"').to_owned())
}

fn log(dir: &Path) -> String {
    fs::read_to_string(dir.join("err")).unwrap_or_default()
}
