//! The session handshake: reports the node's facts and current work, and applies the control
//! plane's response.

use std::time::{Duration, Instant};

use prism_protocol::resume::{HashSum, Nonce, ReportedInventory, WorkerInventory};
use prism_protocol::{Hello, Resume, TaskPhase, ToControl};
use prism_runtime::RuntimeError;
use prism_types::{InstanceId, TaskRef};

use super::Worker;
use crate::facts;
use crate::instances::InstanceHoldings;

/// After so long a node that could make no sandbox tries again: a full disk or too little memory pass.
const LOOK_AGAIN: Duration = Duration::from_secs(60);

/// A nonce that nobody knew before.
fn nonce() -> Nonce {
    let mut nonce = Nonce::default();
    let n = rustix::rand::getrandom(&mut nonce, rustix::rand::GetRandomFlags::empty());
    assert_eq!(n, Ok(nonce.len()), "the kernel gives random bytes");
    nonce
}

impl Worker {
    /// What is said first: a sum of what is held, if the control plane can make use of one, or all of it.
    ///
    /// # Errors
    /// When the runtime does not say what runs. Without that nothing may be said: the control plane would give it all to others.
    pub(super) fn opening(
        &mut self,
        resumes: bool,
        instances: InstanceHoldings,
    ) -> Result<ToControl, RuntimeError> {
        self.told = None;
        self.capabilities.clear();
        self.limits = self.limits.read_again(&*self.shared.runtime);
        let mut hello = self.hello()?;
        if !resumes {
            let started = instances
                .into_iter()
                .filter_map(|(id, status)| Some((id, status?)));
            hello.instances = started.collect();
            return Ok(ToControl::Hello(Box::new(hello)));
        }
        let tasks = std::mem::take(&mut hello.tasks);
        // One whose files could not be written is to come again.
        let jobs = self.jobs.keys();
        let jobs = jobs.filter(|job| !self.unwritten.contains_key(job));
        let jobs = jobs.map(|job| (*job, self.queue.lanes(*job)));
        let holdings = WorkerInventory {
            tasks,
            instances,
            jobs: jobs.collect(),
        };
        let told = ReportedInventory::new(nonce(), holdings);
        let summary = told.summary();
        self.told = Some(told);
        Ok(ToControl::Resume(Box::new(Resume { hello, summary })))
    }

    /// The control plane sees something else: it is told what is held where that differs.
    pub(super) fn on_compare(&mut self, sums: &[HashSum]) -> Result<(), String> {
        let told = self.told.as_ref();
        let told = told.ok_or("received a comparison outside a session handshake")?;
        let answer = told.answer(sums).map_err(|why| why.to_string())?;
        self.reports.answer(ToControl::Held(Box::new(answer)));
        Ok(())
    }

    /// What was held as the session began is wanted, but for this. What came to be held otherwise since then is not: the control
    /// plane does not know of it.
    pub(super) fn on_unwanted(
        &mut self,
        tasks: &[TaskRef],
        instances: &[InstanceId],
    ) -> Result<(), String> {
        let told = self.told.take();
        let told = told.ok_or("received a list of unwanted work outside a session handshake")?;
        let (tasks, instances) = told.keep(tasks, instances);
        self.on_desired(&tasks, instances);
        Ok(())
    }

    /// What is held, from the runtime's own account.
    fn hello(&mut self) -> Result<Hello, RuntimeError> {
        let observed = self.shared.runtime.observe()?;
        let mut tasks: Vec<(TaskRef, TaskPhase)> = self
            .queue
            .waiting()
            .map(|t| (t, TaskPhase::Waiting))
            .collect();
        for o in observed {
            if let Some(task) = o.id.as_task() {
                match o.exited {
                    Some(report) => {
                        tasks.push((task, TaskPhase::Over));
                        self.reports.task_over(task, report, None);
                    }
                    None => {
                        tasks.push((task, TaskPhase::Running(o.started)));
                        self.queue.adopt(task);
                        self.live().insert(task);
                    }
                }
            }
        }
        Ok(self.greeting(tasks))
    }

    /// Tells the control plane anew what this node is and can do.
    pub(super) fn greet_again(&mut self) {
        let hello = self.greeting(Vec::new());
        self.reports.push(ToControl::Hello(Box::new(hello)));
    }

    fn greeting(&mut self, tasks: Vec<(TaskRef, TaskPhase)>) -> Hello {
        let config = &self.shared.config;
        if self.capabilities.is_empty() || self.look_again.is_some() {
            self.capabilities = self.shared.runtime.capabilities();
        }
        let capabilities = &self.capabilities;
        let mut facts = facts::facts(&config.data_dir, capabilities, config.allow_plain);
        self.group = self.shared.runtime.group();
        self.hostname.clone_from(&facts.hostname);
        self.look_again = match facts.isolation {
            true => None,
            // The supervisor did not answer.
            false if capabilities.iter().all(|c| !c.works) => Some(Instant::now()),
            false => Some(Instant::now() + LOOK_AGAIN),
        };
        facts.isolation |= config.plain_instead == crate::PlainInstead::All;
        facts.images = self.shared.files.images().unwrap_or_default();
        facts
            .images
            .extend(crate::staging::images::pulled(&self.shared));
        self.granted = *config.granted.borrow();
        facts.borrowed = config.borrowed.is_some();
        facts.cpus = self.limits.cpus;
        let own = || prism_types::Resources {
            cpu: self.limits.cpu,
            ..facts::capacity(&config.data_dir)
        };
        let mut capacity = self.granted.or(config.capacity).unwrap_or_else(own);
        // Servers take the GPU capacity from the offers.
        capacity.gpu = prism_types::MilliGpu::NONE;
        self.offered_disk = capacity.disk.0;
        Hello {
            node: config.node,
            name: config.name.clone(),
            labels: crate::offers::labels(&self.shared),
            offers: crate::offers::current(&self.shared),
            capacity,
            facts,
            tasks,
            instances: Vec::new(),
        }
    }
}
