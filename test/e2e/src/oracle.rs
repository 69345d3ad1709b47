//! Records every server acknowledgement and checks after a crash that each item exists exactly once.
//!
//! The oracle has its own token, because idempotency keys are scoped to a token and `prismd` creates a new one at each start.
//! Unacknowledged requests are retried with the same key and must never take effect twice.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use crate::http::{Api, Response};
use crate::wait::until;

/// Resource requests of the oracle's sandboxes and tasks.
const RESOURCES: [(&str, &str); 2] = [("cpu", "50m"), ("memory", "32Mi")];

/// A submitted job. `id` is set once the server acknowledges it.
#[derive(Clone, Debug)]
struct Job {
    key: String,
    spec: Value,
    tasks: u64,
    id: Option<String>,
}

/// An acknowledged sandbox, with its acknowledged files and execs.
#[derive(Clone, Debug, Default)]
struct Sandbox {
    id: String,
    files: BTreeMap<String, Vec<u8>>,
    execs: Vec<String>,
}

/// An acknowledged snapshot and the files it must contain.
#[derive(Clone, Debug)]
struct Snapshot {
    id: String,
    sandbox: String,
    files: BTreeMap<String, Vec<u8>>,
}

/// Counts of the items that the server acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Acknowledged {
    /// Jobs submitted.
    pub jobs: u64,
    /// Total tasks in those jobs.
    pub tasks: u64,
    /// Sandboxes created.
    pub sandboxes: u64,
    /// Sandbox commands that ran to completion.
    pub execs: u64,
    /// Files that were written into sandboxes.
    pub files: u64,
    /// Snapshots taken.
    pub snapshots: u64,
    /// Images loaded.
    pub images: u64,
}

/// The expected state of sandboxes after a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedSandboxes {
    /// The supervisor survived, so every sandbox must be running with its files.
    Live,
    /// The supervisor may have died. Every sandbox must exist, and either run with its files or report why it stopped.
    MayBeLost,
}

/// Records the acknowledged work of one test, across server restarts.
#[derive(Clone, Debug)]
pub struct Oracle {
    name: String,
    token: String,
    count: u64,
    jobs: Vec<Job>,
    sandboxes: Vec<Sandbox>,
    snapshots: Vec<Snapshot>,
    images: Vec<String>,
}

impl Oracle {
    /// Creates an oracle with its own token. `name` prefixes its job names and idempotency keys.
    ///
    /// # Errors
    /// Fails if the token cannot be created.
    pub fn new(api: &Api, name: &str) -> Result<Self> {
        let body = json!({"name": format!("oracle-{name}"), "role": "admin"});
        let response = post(api, "/api/v1/tokens", &body, None)?;
        ensure!(
            response.status == 201,
            "a token: {} {}",
            response.status,
            response.text()
        );
        let token = response.json()["token"].as_str().map(str::to_owned);
        Ok(Self {
            name: name.to_owned(),
            token: token.context("the answer holds a token")?,
            count: 0,
            jobs: Vec::new(),
            sandboxes: Vec::new(),
            snapshots: Vec::new(),
            images: Vec::new(),
        })
    }

    /// Returns a client for `server` that uses the oracle's token.
    pub fn api(&self, server: &Api) -> Api {
        server.with_token(Some(&self.token))
    }

    /// Counts the items acknowledged so far.
    pub fn acknowledged(&self) -> Acknowledged {
        let known = || self.jobs.iter().filter(|j| j.id.is_some());
        Acknowledged {
            jobs: known().count() as u64,
            tasks: known().map(|j| j.tasks).sum(),
            sandboxes: self.sandboxes.len() as u64,
            execs: self.sandboxes.iter().map(|s| s.execs.len() as u64).sum(),
            files: self.sandboxes.iter().map(|s| s.files.len() as u64).sum(),
            snapshots: self.snapshots.len() as u64,
            images: self.images.len() as u64,
        }
    }

    fn next(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    /// Submits an array of short tasks that each print a line, and returns the job ID.
    ///
    /// # Errors
    /// Fails if the job is not acknowledged. [`Oracle::check`] retries it.
    pub fn submit(&mut self, server: &Api, tasks: u64) -> Result<String> {
        let spec = json!({"command": ["echo", "ok"], "resources": resources()});
        self.submit_spec(server, spec, tasks)
    }

    /// Submits a custom spec, filling in its name and array size. Its tasks must succeed.
    ///
    /// # Errors
    /// See [`Oracle::submit`].
    pub fn submit_spec(&mut self, server: &Api, mut spec: Value, tasks: u64) -> Result<String> {
        let number = self.next();
        let key = format!("{}-{number}", self.name);
        spec["job"] = json!(key);
        spec["array"] = json!(tasks);
        let api = self.api(server);
        self.jobs.push(Job {
            key,
            spec,
            tasks,
            id: None,
        });
        let job = self.jobs.last_mut().context("it was just added")?;
        submit(&api, job)
    }

    /// Creates a sandbox and returns its index for use with the other methods.
    ///
    /// # Errors
    /// Fails if the request is not acknowledged.
    pub fn sandbox(&mut self, server: &Api) -> Result<usize> {
        let body = json!({"resources": resources(), "timeout": "0"});
        let id = self.create_sandbox(server, body)?;
        self.sandboxes.push(Sandbox {
            id,
            ..Sandbox::default()
        });
        Ok(self.sandboxes.len() - 1)
    }

    /// Creates a sandbox from the latest snapshot and verifies its files.
    ///
    /// # Errors
    /// Fails if the request is not acknowledged or a file is missing.
    pub fn restore(&mut self, server: &Api) -> Result<usize> {
        let snapshot = self.snapshots.last().context("there is a snapshot")?;
        let (snapshot, files) = (snapshot.id.clone(), snapshot.files.clone());
        let body = json!({"resources": resources(), "timeout": "0", "snapshot": snapshot});
        let id = self.create_sandbox(server, body)?;
        self.sandboxes.push(Sandbox {
            id,
            files,
            execs: Vec::new(),
        });
        let last = self.sandboxes.len() - 1;
        check_files(&self.api(server), &self.sandboxes[last])?;
        Ok(last)
    }

    fn create_sandbox(&mut self, server: &Api, body: Value) -> Result<String> {
        let number = self.next();
        let key = format!("{}-s{number}", self.name);
        let response = post(&self.api(server), "/api/v1/sandboxes", &body, Some(&key))?;
        let view = acknowledged(response, 201)?;
        let id = text(&view, "id")?;
        if view["status"] != "RUNNING" {
            let path = format!("/api/v1/explain/{id}");
            let explanation = self.api(server).try_send("GET", &path, &[], b"")?;
            bail!("it does not run: {view}: {}", explanation.text());
        }
        Ok(id)
    }

    /// Writes a file into a sandbox.
    ///
    /// # Errors
    /// Fails if the write is not acknowledged.
    pub fn write_file(&mut self, server: &Api, sandbox: usize, content: &[u8]) -> Result<()> {
        let path = format!("/work/f{}", self.next());
        let url = format!(
            "/api/v1/sandboxes/{}/files?path={path}",
            self.sandboxes[sandbox].id
        );
        let response = self.api(server).try_send("PUT", &url, &[], content)?;
        ensure!(
            response.status < 300,
            "not written: {} {}",
            response.status,
            response.text()
        );
        self.sandboxes[sandbox].files.insert(path, content.to_vec());
        Ok(())
    }

    /// Runs a command in a sandbox and waits for it to exit.
    ///
    /// # Errors
    /// Fails if the request is not acknowledged or the exit code is not 0.
    pub fn exec(&mut self, server: &Api, sandbox: usize, argv: &[&str]) -> Result<()> {
        let id = format!("x{}", self.next());
        let base = format!("/api/v1/sandboxes/{}", self.sandboxes[sandbox].id);
        let api = self.api(server);
        let body = json!({"id": id, "argv": argv});
        let response = post(&api, &format!("{base}/exec"), &body, None)?;
        acknowledged(response, 200)?;
        let path = format!("{base}/execs/{id}?wait=60");
        let view = acknowledged(api.try_send("GET", &path, &[], b"")?, 200)?;
        ensure!(view["exit"]["code"] == 0, "it did not end well: {view}");
        self.sandboxes[sandbox].execs.push(id);
        Ok(())
    }

    /// Takes a snapshot of a sandbox.
    ///
    /// # Errors
    /// Fails if the request is not acknowledged.
    pub fn snapshot(&mut self, server: &Api, sandbox: usize) -> Result<()> {
        let from = &self.sandboxes[sandbox];
        let path = format!("/api/v1/sandboxes/{}/snapshots", from.id);
        let response = post(&self.api(server), &path, &json!({}), None)?;
        let view = acknowledged(response, 201)?;
        self.snapshots.push(Snapshot {
            id: text(&view, "id")?,
            sandbox: from.id.clone(),
            files: from.files.clone(),
        });
        Ok(())
    }

    /// Loads an image from an archive on this host.
    ///
    /// # Errors
    /// Fails if the request is not acknowledged.
    pub fn image(&mut self, server: &Api, archive: &str, name: &str) -> Result<()> {
        let body = json!({"path": archive, "name": name});
        let response = post(&self.api(server), "/api/v1/images", &body, None)?;
        let view = acknowledged(response, 201)?;
        self.images.push(text(&view, "name")?);
        Ok(())
    }

    /// Verifies every acknowledged job, sandbox, file, exec, snapshot and image. Each task must
    /// have exactly one successful result, and job counts must add up. Unanswered submissions are
    /// retried with their idempotency keys.
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn check(&mut self, server: &Api, sandboxes: ExpectedSandboxes) -> Result<()> {
        let api = self.api(server);
        for job in &mut self.jobs {
            submit(&api, job).with_context(|| format!("submitting {} again", job.key))?;
        }
        for job in &self.jobs {
            check_job(&api, job).with_context(|| format!("job {}", job.key))?;
        }
        self.check_no_duplicates(&api)?;
        for sandbox in &self.sandboxes {
            check_sandbox(&api, sandbox, sandboxes)
                .with_context(|| format!("sandbox {}", sandbox.id))?;
        }
        for snapshot in &self.snapshots {
            let path = format!("/api/v1/sandboxes/{}/snapshots", snapshot.sandbox);
            let list = acknowledged(api.try_send("GET", &path, &[], b"")?, 200)?;
            let exists = items(&list).any(|s| s["id"] == snapshot.id.as_str());
            ensure!(exists, "snapshot {} is gone: {list}", snapshot.id);
        }
        let images = acknowledged(api.try_send("GET", "/api/v1/images", &[], b"")?, 200)?;
        for image in &self.images {
            let exists = items(&images).any(|i| i["name"] == image.as_str());
            ensure!(exists, "image {image} is gone: {images}");
        }
        Ok(())
    }

    /// Checks that each submission created exactly one job.
    fn check_no_duplicates(&self, api: &Api) -> Result<()> {
        let mut names = Vec::new();
        let mut cursor = String::new();
        loop {
            let path = format!("/api/v1/jobs?limit=1000{cursor}");
            let page = acknowledged(api.try_send("GET", &path, &[], b"")?, 200)?;
            names.extend(items(&page).filter_map(|j| j["name"].as_str().map(str::to_owned)));
            match page["next"].as_str() {
                Some(next) => cursor = format!("&cursor={next}"),
                None => break,
            }
        }
        for job in &self.jobs {
            let times = names.iter().filter(|name| **name == job.key).count();
            ensure!(times == 1, "job {} is there {times} times", job.key);
        }
        Ok(())
    }
}

fn resources() -> Value {
    RESOURCES.iter().map(|(k, v)| (*k, json!(v))).collect()
}

fn post(api: &Api, path: &str, body: &Value, key: Option<&str>) -> Result<Response> {
    let mut headers = vec![("content-type", "application/json")];
    headers.extend(key.map(|key| ("idempotency-key", key)));
    api.try_send("POST", path, &headers, body.to_string().as_bytes())
}

/// Submits a job with its idempotency key. A repeated submission must return the same ID.
fn submit(api: &Api, job: &mut Job) -> Result<String> {
    let response = post(api, "/api/v1/jobs", &job.spec, Some(&job.key))?;
    let id = text(&acknowledged(response, 201)?, "id")?;
    let known = job.id.get_or_insert_with(|| id.clone());
    ensure!(*known == id, "it was job {known} and is now job {id}");
    Ok(id)
}

/// Parses a successful response. Status 200 is also accepted, because a repeated request may return it.
fn acknowledged(response: Response, status: u16) -> Result<Value> {
    if response.status != status && response.status != 200 {
        bail!("status {}: {}", response.status, response.text());
    }
    serde_json::from_slice(&response.body).with_context(|| format!("no JSON: {}", response.text()))
}

fn text(view: &Value, key: &str) -> Result<String> {
    let found = view[key].as_str().map(str::to_owned);
    found.with_context(|| format!("no {key} in {view}"))
}

fn items(page: &Value) -> impl Iterator<Item = &Value> {
    page["items"].as_array().into_iter().flatten()
}

/// Waits for a job to finish. Each task must have exactly one successful result, and the counts must add up.
fn check_job(api: &Api, job: &Job) -> Result<()> {
    let id = job.id.as_deref().context("it has an id by now")?;
    let path = format!("/api/v1/jobs/{id}");
    let mut view = Value::Null;
    until(&format!("the end of job {}", job.key), || {
        let response = api.try_send("GET", &path, &[], b"").ok()?;
        view = serde_json::from_slice(&response.body).ok()?;
        let is_finished = !matches!(view["status"].as_str(), Some("QUEUED" | "RUNNING"));
        is_finished.then_some(())
    });
    ensure!(view["status"] == "COMPLETED", "{view}");
    let counts = view["counts"].as_object().context("it has counts")?;
    let sum: u64 = counts
        .iter()
        .filter(|(k, _)| *k != "total")
        .filter_map(|(_, n)| n.as_u64())
        .sum();
    ensure!(
        sum == job.tasks && counts["total"] == job.tasks,
        "counts: {view}"
    );
    ensure!(counts["completed"] == job.tasks, "counts: {view}");
    let response = api.try_send("GET", &format!("{path}/results"), &[], b"")?;
    ensure!(response.status == 200, "results: {}", response.text());
    let text = response.text();
    let mut indices = Vec::new();
    for line in text.lines() {
        let result: Value = serde_json::from_str(line).context("a result is JSON")?;
        ensure!(result["status"] == "COMPLETED", "{result}");
        indices.extend(result["index"].as_u64());
    }
    indices.sort_unstable();
    ensure!(
        indices.iter().copied().eq(0..job.tasks),
        "results of {indices:?}"
    );
    Ok(())
}

fn check_sandbox(api: &Api, sandbox: &Sandbox, expected: ExpectedSandboxes) -> Result<()> {
    let path = format!("/api/v1/sandboxes/{}", sandbox.id);
    let mut view = Value::Null;
    // After a restart, the node reports its sandboxes shortly after it becomes ready.
    until("the sandbox's state", || {
        let response = api.try_send("GET", &path, &[], b"").ok()?;
        view = serde_json::from_slice(&response.body).ok()?;
        (response.status != 200 || view["status"] != "STARTING").then_some(())
    });
    if view["status"] != "RUNNING" {
        ensure!(view["id"] == sandbox.id.as_str(), "it is gone: {view}");
        ensure!(
            expected == ExpectedSandboxes::MayBeLost,
            "it does not run any more: {view}"
        );
        ensure!(view["reason"].is_string(), "it says no reason: {view}");
        return Ok(());
    }
    match check_files(api, sandbox).and_then(|()| check_execs(api, sandbox)) {
        // The sandbox may have been marked as lost since its status was read.
        Err(_) if expected == ExpectedSandboxes::MayBeLost && has_stopped(api, &path) => Ok(()),
        other => other,
    }
}

fn has_stopped(api: &Api, path: &str) -> bool {
    let response = api.try_send("GET", path, &[], b"");
    response.is_ok_and(|a| a.status == 200 && a.json()["status"] != "RUNNING")
}

fn check_files(api: &Api, sandbox: &Sandbox) -> Result<()> {
    for (path, content) in &sandbox.files {
        let url = format!("/api/v1/sandboxes/{}/files?path={path}", sandbox.id);
        let response = api.try_send("GET", &url, &[], b"")?;
        ensure!(response.status == 200, "file {path}: {}", response.text());
        ensure!(
            response.body == *content,
            "file {path} holds something else"
        );
    }
    Ok(())
}

fn check_execs(api: &Api, sandbox: &Sandbox) -> Result<()> {
    for exec in &sandbox.execs {
        let url = format!("/api/v1/sandboxes/{}/execs/{exec}", sandbox.id);
        let response = api.try_send("GET", &url, &[], b"")?;
        ensure!(response.status == 200, "exec {exec}: {}", response.text());
        let view = response.json();
        ensure!(view["exit"]["code"] == 0, "exec {exec}: {view}");
    }
    Ok(())
}
