//! Makes a local run wait for its turn and for memory used by other runs. Meanwhile its job exists on a node
//! with no capacity, so it can be listed, awaited and cancelled.

use std::time::Duration;

use prism_spec::JobSpec;
use prism_types::Resources;

use crate::LocalError;
use crate::RunObserver;
use crate::capacity;
use crate::directory::RunDir;
use crate::node::LocalNode;
use crate::single_instance::RunTicket;

/// How often it is looked for more memory: more seldom than a run that waits for any does.
const GROW: Duration = Duration::from_secs(1);

/// A run on its way to its share of the machine.
#[derive(Debug)]
pub struct Admission<'a> {
    home: &'a RunDir,
    spec: &'a JobSpec,
    machine: Resources,
    turn: RunTicket,
    /// What its node begins with, unless it has to wait.
    pub share: Option<Resources>,
}

impl<'a> Admission<'a> {
    /// Takes the share, if that can be now.
    ///
    /// # Errors
    /// If the job needs the service network, or its place in the queue cannot be written.
    pub async fn ask(
        home: &'a RunDir,
        spec: &'a JobSpec,
        machine: Resources,
        out: &impl RunObserver,
    ) -> Result<Self, LocalError> {
        if !spec.attached.inputs.is_empty() {
            let problem = "`inputs` needs a server, because a local run has no bucket";
            return Err(LocalError::invalid(problem).next(
                "start one with `prismd dev --bucket URL`, or upload local data with `files`",
            ));
        }
        if !spec.attached.services.is_empty() {
            let problem =
                "`services` needs a server, because a local run has no workloads to reach";
            return Err(LocalError::invalid(problem).next(
                "submit the job to the server that runs those workloads, such as `prismd dev`",
            ));
        }
        let mut own = Self {
            home,
            spec,
            machine,
            turn: home.enqueue(spec)?,
            share: None,
        };
        // A node that offers nothing would end what a killed run has left running.
        if prism_daemon::still_runs(&home.data()) {
            own.share = Some(own.take_share(out).await);
        } else if own.turn.has_come() {
            own.share = home.try_share(spec, spec.task_count(), &machine).ok();
        }
        Ok(own)
    }

    async fn take_share(&mut self, out: &impl RunObserver) -> Resources {
        let tell = |why: &str| {
            self.home.note_wait(Some(why));
            out.note(why);
        };
        self.turn.wait(tell).await;
        let share = self.home.take_share(self.spec, self.machine, tell).await;
        self.home.note_wait(None);
        share
    }

    /// Once the job is there: returns when its node has the share, or the job is over.
    ///
    /// # Errors
    /// Those of `is_over`.
    pub async fn wait<E>(
        &mut self,
        node: &LocalNode,
        is_over: impl Future<Output = Result<(), E>>,
        out: &impl RunObserver,
    ) -> Result<(), E> {
        self.turn.let_others_in();
        if self.share.is_some() {
            return Ok(());
        }
        tokio::select! {
            over = is_over => over,
            share = self.take_share(out) => {
                node.grant(share);
                self.share = Some(share);
                Ok(())
            }
        }
    }

    /// Gives its node the memory that other runs give back, and others what its last tasks cannot use. Never ends.
    pub async fn adjust(&mut self, node: &LocalNode) {
        let all = self.spec.task_count();
        let mut wanted = capacity::wanted(self.spec, all, &self.machine);
        while let Some(has) = self.share {
            tokio::time::sleep(GROW).await;
            // A sweep may get more beams at any time.
            let left = self
                .tasks_left()
                .filter(|_| self.spec.sweep().is_none())
                .unwrap_or(all);
            let before = std::mem::replace(
                &mut wanted,
                capacity::wanted(self.spec, left, &self.machine),
            );
            if wanted == before && has.memory >= self.machine.memory {
                continue;
            }
            let more = self.home.try_share(self.spec, left, &self.machine).ok();
            if let Some(more) = more.filter(|more| more.memory > has.memory) {
                node.grant(more);
                self.share = Some(more);
            }
        }
        std::future::pending().await
    }

    /// With those that failed or were cancelled, which `job retry` may begin at any moment.
    fn tasks_left(&self) -> Option<u32> {
        let counts: prism_api::TaskCounts =
            crate::directory::typed(&self.home.view()?["counts"]).ok()?;
        counts
            .total
            .saturating_sub(counts.completed)
            .try_into()
            .ok()
    }
}

/// Has what a run waits for, which its node does not know.
const WAITS: &str = "waits";

impl RunDir {
    pub(crate) fn note_wait(&self, why: Option<&str>) {
        let _then_only_its_terminal_says_why = match why {
            Some(why) => std::fs::write(self.wait_file(), why),
            None => std::fs::remove_file(self.wait_file()),
        };
    }

    /// The file that says what the run is waiting for.
    pub fn wait_file(&self) -> std::path::PathBuf {
        self.dir.join(WAITS)
    }
}
