//! An in-process control plane and workers, with a real on-disk store and a no-op runtime.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use prism_control::Control;
use prism_raft::RaftStore;
use prism_runtime::Runtime;
use prism_runtime_kit::{NoFiles, Noop};
use prism_spec::WireKind;
use prism_state::{Command, JobCommand, Reply, Submission};
use prism_store::Store;
use prism_types::{Bytes, JobId, JobState, MilliCpu, NodeId, Resources, TaskState};
use prism_worker::Worker;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Time limit for a job to finish.
const JOB_TIMEOUT: Duration = Duration::from_secs(1200);

/// A running control plane and its workers.
pub struct Plane {
    control: Control,
    store: Arc<RaftStore>,
    stop: CancellationToken,
    tasks: Vec<JoinHandle<()>>,
}

impl Plane {
    /// Starts a control plane in an empty directory, with `workers` workers of `slots` concurrency slots each.
    pub async fn start(dir: &Path, workers: u32, slots: u32) -> Result<Self> {
        let store = prism_raft::open(prism_raft::Config::new(dir.join("store"))).await?;
        let dyn_store: Arc<dyn Store> = store.clone();
        let (control, leader) = prism_control::open(dyn_store).await?;
        let stop = CancellationToken::new();
        let mut plane = Self {
            control,
            store,
            stop: stop.clone(),
            tasks: Vec::new(),
        };
        plane.tasks.push(tokio::spawn(async move {
            if let Err(e) = leader.run(stop).await {
                eprintln!("the leader stopped: {e}");
            }
        }));
        for number in 0..workers {
            plane.add_worker(dir, number, slots).await?;
        }
        Ok(plane)
    }

    async fn add_worker(&mut self, dir: &Path, number: u32, slots: u32) -> Result<()> {
        let (ms, entropy) = self.control.new_id_parts();
        let id = NodeId::new(ms, entropy);
        let name = format!("bench-{number}").parse()?;
        let mut config = prism_worker::Config::new(id, name, dir.join(format!("worker-{number}")));
        config.capacity = Some(Resources {
            cpu: MilliCpu(slots * 1000),
            memory: Bytes(1 << 50),
            disk: Bytes(0),
            gpu: Default::default(),
        });
        // Unrelated load on the host must not stall the benchmark.
        (config.pressure_memory, config.pressure_disk) = (1.0, 1.0);
        let worker = Worker::open(config, Arc::new(NoFiles), |sink| {
            let runtime: Arc<dyn Runtime> = Arc::new(Noop::new(sink, slots));
            Ok(runtime)
        })?;
        let (control, stop) = (self.control.clone(), self.stop.clone());
        self.tasks
            .push(tokio::spawn(run_sessions(control, worker, stop)));
        let mut changed = self.control.changed();
        while self.control.node(id).is_none() {
            let poll_interval = Duration::from_millis(5);
            let _ = tokio::time::timeout(poll_interval, changed.changed()).await;
        }
        Ok(())
    }

    /// Runs a job of `count` no-op tasks, and returns the time from submission until its completion is durable.
    ///
    /// # Errors
    /// Fails if the job does not complete.
    pub async fn run_job(&self, count: u32) -> Result<Duration> {
        let body = serde_json::json!({
            "job": "noop", "command": ["/bin/true"], "array": count,
            "resources": {"cpu": "1", "memory": "1Mi"},
        });
        let parsed = prism_spec::parse_wire(WireKind::Job, body.to_string().as_bytes())?;
        let (ms, entropy) = self.control.new_id_parts();
        let submission = Submission {
            id: JobId::new(ms, entropy),
            spec: Arc::new(parsed.spec),
            blobs: Vec::new(),
            seed: 1,
        };
        let start = Instant::now();
        let reply = self
            .control
            .propose(Command::Job(JobCommand::Submit(submission)), None)
            .await?;
        let Reply::JobCreated { id } = reply else {
            bail!("the control plane answered {reply:?} to a job");
        };
        let finished = tokio::time::timeout(JOB_TIMEOUT, self.wait_for_job(id)).await;
        let state = finished.context("the job took too long")??;
        let took = start.elapsed();
        ensure!(state == JobState::Completed, "the job ended as {state}");
        let done = self
            .control
            .read(|s| s.job(id).map(|j| j.counts().of(TaskState::Completed)));
        ensure!(done.await == Some(count), "not every task completed");
        Ok(took)
    }

    async fn wait_for_job(&self, id: JobId) -> Result<JobState> {
        let mut changed = self.control.changed();
        loop {
            changed.mark_unchanged();
            let state = self
                .control
                .read(|s| s.job(id).map(|j| j.record().state))
                .await;
            match state {
                Some(state) if state.is_final() => return Ok(state),
                Some(_) => changed.changed().await?,
                None => bail!("the job is gone"),
            }
        }
    }

    /// Prints the leader's commit statistics.
    pub fn print_stats(&self) {
        let n = self.control.loop_stats();
        let commit_ms = n.commit_us / 1000;
        eprintln!(
            "  {} commits, {} commands, {} KiB, {commit_ms} ms in commits",
            n.rounds,
            n.commands,
            n.bytes >> 10
        );
    }

    /// Shuts down gracefully.
    pub async fn stop(self) {
        self.stop.cancel();
        for task in self.tasks {
            let _ = task.await;
        }
        drop(self.control);
        self.store.close().await;
    }
}

/// Keeps a worker connected to the leader until `stop` is cancelled, as a real node does.
async fn run_sessions(control: Control, mut worker: Worker, stop: CancellationToken) {
    let service = worker.service();
    while !stop.is_cancelled() {
        let (control_end, worker_end) = prism_protocol::pair();
        let (control, service) = (control.clone(), service.clone());
        let leader_task = tokio::spawn(async move {
            if let Err(e) = control.serve_worker(control_end, service).await {
                eprintln!("a worker's session was refused: {e}");
            }
        });
        worker.run(worker_end, stop.clone()).await;
        let _ = leader_task.await;
    }
}
