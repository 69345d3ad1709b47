//! Starts, kills and restarts a `prismd dev` in its own directory. Also provides a server shared between tests.

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::process::Command;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::Signal;
use serde_json::Value;

use crate::http::Api;
use crate::program::{Output, Running};
use crate::test_env::TestEnv;
use crate::wait::{TIMEOUT, until};

/// A `prismd` server and the test environment that it shares with `prismctl`.
#[derive(Debug)]
pub struct Server {
    // Dropped first, so that the process stops before its directory is removed.
    running: Option<Running>,
    api: Api,
    /// Arguments for every start. Defaults to `dev`.
    args: Vec<String>,
    /// The server's test environment.
    pub place: TestEnv,
}

impl Server {
    /// Starts `prismd dev` and waits until it is ready.
    ///
    /// # Panics
    /// On timeout.
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts `prismd dev` with extra arguments and waits until it is ready.
    ///
    /// # Panics
    /// On timeout.
    pub fn start_with(args: &[&str]) -> Self {
        let mut server = Self::not_started(TestEnv::new());
        server.restart_with(args);
        server
    }

    /// Creates a server without starting it. `place` may contain the data of an earlier server.
    pub fn not_started(place: TestEnv) -> Self {
        Self {
            running: None,
            api: Api {
                address: String::new(),
                token: None,
            },
            args: vec!["dev".to_owned()],
            place,
        }
    }

    /// Creates a server that will run with `args` instead of `dev`. Does not start it.
    pub fn with_args(args: &[&str]) -> Self {
        let mut server = Self::not_started(TestEnv::new());
        server.args = args.iter().map(|arg| (*arg).to_owned()).collect();
        server
    }

    /// Like [`Self::with_args`], in an existing environment.
    pub fn with_args_in(place: TestEnv, args: &[&str]) -> Self {
        let mut server = Self::not_started(place);
        server.args = args.iter().map(|arg| (*arg).to_owned()).collect();
        server
    }

    /// The arguments used for every start.
    pub fn args(&self) -> &[String] {
        &self.args
    }

    /// Starts a server that is not running, and waits until it is ready.
    ///
    /// # Panics
    /// If it exits or is not ready in time.
    pub fn restart(&mut self) {
        self.restart_with(&[]);
    }

    fn restart_with(&mut self, args: &[&str]) {
        if let Err(output) = self.try_start(args, &[]) {
            panic!("prismd ended:\n{}\n{}", output.stdout, output.stderr);
        }
    }

    /// Starts the server with extra arguments and environment variables, and waits until it is ready.
    ///
    /// # Errors
    /// Returns its output if it exits first.
    ///
    /// # Panics
    /// On timeout.
    pub fn try_start(&mut self, args: &[&str], env: &[(&str, &str)]) -> Result<(), Output> {
        let contexts = self.place.path().join("config/prism/contexts.toml");
        // Remove the stale context of the previous start.
        let _ = fs::remove_file(&contexts);
        let mut command: Command = self.place.command("prismd");
        let api = |arg: &&str| arg.starts_with("--api=");
        let base_args = self.args.iter().map(String::as_str);
        if !base_args.chain(args.iter().copied()).any(|arg| api(&arg)) {
            command.arg("--api=127.0.0.1:0");
        }
        command
            .args(&self.args)
            .arg("--data-dir")
            .arg(self.place.data())
            .args(args)
            .envs(env.iter().copied());
        let mut running = self.place.launch(command);
        let api = until("prismd to take work", || {
            if running.has_exited() {
                return Some(None);
            }
            let api = api_from_context(&fs::read_to_string(&contexts).ok()?)?;
            let health = api.try_send("GET", "/health", &[], b"").ok()?;
            let ready = serde_json::from_slice::<Value>(&health.body).ok()?;
            (health.status == 200 && ready["ready"] == true).then_some(Some(api))
        });
        let Some(api) = api else {
            return Err(running.wait(TIMEOUT));
        };
        self.api = api;
        self.running = Some(running);
        Ok(())
    }

    /// Whether the server has exited or was never started.
    pub fn has_exited(&mut self) -> bool {
        self.running.as_mut().is_none_or(Running::has_exited)
    }

    /// Waits for the server to exit on its own.
    ///
    /// # Panics
    /// On timeout, or if it was not started.
    pub fn wait_for_exit(&mut self) -> Output {
        let running = self.running.take().expect("it runs");
        running.wait(TIMEOUT)
    }

    /// An API client with the token from the server's context file.
    pub fn api(&self) -> &Api {
        &self.api
    }

    /// Standard error output so far.
    pub fn log(&self) -> String {
        self.running
            .as_ref()
            .map_or_else(String::new, Running::stderr)
    }

    /// The process ID, or 0 if the server is not running.
    pub fn pid(&self) -> u32 {
        self.running.as_ref().map_or(0, Running::pid)
    }

    /// Sends SIGKILL to `prismd` only. Supervisors and their workloads keep running.
    pub fn kill(&mut self) {
        if let Some(running) = &mut self.running {
            crate::procs::kill(running.pid());
        }
        if let Some(running) = self.running.take() {
            running.wait(TIMEOUT);
        }
    }

    /// Sends SIGTERM and waits for the server to exit.
    ///
    /// # Panics
    /// On timeout, or if it was not running.
    pub fn stop(&mut self) -> Output {
        let running = self.running.take().expect("it runs");
        running.signal(Signal::TERM);
        running.wait(Duration::from_secs(60))
    }

    /// Runs `prismctl` against this server.
    ///
    /// # Panics
    /// On timeout.
    #[track_caller]
    pub fn ctl(&self, args: &[&str]) -> Output {
        self.place.ctl(args)
    }

    /// Waits for a job or sweep to finish and returns its final state.
    ///
    /// # Panics
    /// On timeout.
    #[track_caller]
    pub fn finished(&self, job: &str) -> Value {
        until(&format!("the end of job {job}"), || {
            let view = self
                .api
                .send_with_retries("GET", &format!("/api/v1/jobs/{job}"), &[], b"")
                .expect(200)
                .json();
            let is_finished = !matches!(view["status"].as_str(), Some("QUEUED" | "RUNNING"));
            is_finished.then_some(view)
        })
    }

    /// Creates a sandbox with default settings and returns its ID.
    ///
    /// # Panics
    /// If the request is rejected.
    #[track_caller]
    pub fn sandbox(&self) -> String {
        let view = self.api.post("/api/v1/sandboxes", &serde_json::json!({}));
        let view = view.expect(201).json();
        view["id"].as_str().expect("a sandbox has an id").to_owned()
    }

    /// Submits a job and returns its ID.
    ///
    /// # Panics
    /// If the job is rejected.
    #[track_caller]
    pub fn submit(&self, spec: &Value) -> String {
        let body = spec.to_string();
        let key = format!("submit-{:016x}", RandomState::new().hash_one(&body));
        let headers = [
            ("content-type", "application/json"),
            ("idempotency-key", &key),
        ];
        let response =
            self.api
                .send_with_retries("POST", "/api/v1/jobs", &headers, body.as_bytes());
        assert!(matches!(response.status, 200 | 201), "{}", response.text());
        let view = response.json();
        view["id"].as_str().expect("a job has an id").to_owned()
    }

    /// Every recorded result of a job.
    ///
    /// # Panics
    /// When they cannot be read.
    #[track_caller]
    pub fn results(&self, job: &str) -> Vec<Value> {
        let response = self
            .api
            .send_with_retries("GET", &format!("/api/v1/jobs/{job}/results"), &[], b"")
            .expect(200);
        let text = response.text();
        text.lines()
            .map(|l| serde_json::from_str(l).unwrap_or_else(|e| panic!("no JSON ({e}): {l}")))
            .collect()
    }
}

/// A server shared by the tests of a file. It starts on first use and stops when the last user drops it.
#[derive(Debug)]
pub struct SharedServer(Mutex<Weak<Server>>);

impl SharedServer {
    /// Creates the slot without starting a server.
    pub const fn new() -> Self {
        Self(Mutex::new(Weak::new()))
    }

    /// Returns the server, starting it if necessary.
    ///
    /// # Panics
    /// If it does not start.
    pub fn get(&self) -> Arc<Server> {
        self.get_with(&[])
    }

    /// The server, started with these arguments if it is not running.
    ///
    /// # Panics
    /// When it does not start.
    pub fn get_with(&self, args: &[&str]) -> Arc<Server> {
        let mut slot = self.0.lock();
        slot.upgrade().unwrap_or_else(|| {
            let server = Arc::new(Server::start_with(args));
            *slot = Arc::downgrade(&server);
            server
        })
    }
}

impl Default for SharedServer {
    fn default() -> Self {
        Self::new()
    }
}

/// Builds an API client from the only context in a `contexts.toml`.
pub(crate) fn api_from_context(contexts: &str) -> Option<Api> {
    let value = |key: &str| {
        contexts.lines().find_map(|l| {
            let rest = l.strip_prefix(key)?.trim_start().strip_prefix('=')?;
            Some(rest.trim().trim_matches('"').to_owned())
        })
    };
    let url = value("api")?;
    Some(Api {
        address: url
            .strip_prefix("http://")?
            .trim_end_matches('/')
            .to_owned(),
        token: value("token"),
    })
}
