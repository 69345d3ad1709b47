//! One epoch: apply load, inject a fault, recover and verify all acknowledged work.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, ensure};
use prism_e2e::chaos::{Daemon, Load, LoadStats, Random, Shim, work};
use prism_e2e::{ExpectedSandboxes, Oracle, Process, until};

use crate::RECHECKED_EPOCHS;
use crate::counts::Counts;
use crate::fault::Fault;

/// The stage of an epoch, which determines how an error is classified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Submitting work and injecting the fault.
    Load,
    /// Restarting the node and waiting for orphaned processes to be stopped.
    Recovery,
    /// Verifying the acknowledged work.
    Check,
}

/// One cycle of load, fault, recovery and verification.
pub struct Epoch<'e> {
    pub number: usize,
    pub fault: Fault,
    pub phase: Phase,
    pub daemon: &'e mut Daemon,
    pub shim: &'e Shim,
    pub random: &'e mut Random,
    pub counts: &'e mut Counts,
    pub oracles: &'e mut Vec<Oracle>,
}

impl Epoch<'_> {
    /// Runs all phases.
    ///
    /// # Errors
    /// Returns the first failed check.
    pub fn run(&mut self) -> Result<()> {
        let api = self.daemon.api().clone();
        let mut oracle = Oracle::new(&api, &format!("e{}", self.number))?;
        let sandbox = match self.random.below(2) {
            0 => Some(oracle.sandbox(&api)?),
            _ => None,
        };
        let sweep = (self.random.below(3) == 0).then(|| work::submit_sweep(&oracle.api(&api)));
        if self.fault == Fault::KillRun {
            let tasks = work::run_with_kills(
                self.random,
                &self.daemon.place,
                &format!("run-{}", self.number),
                3,
            );
            self.counts.record_run(tasks);
        }
        let injected = self.shim.injected_count();
        let (orphans, stats) = self.load(&mut oracle, sandbox);
        self.counts.loaded(&stats);
        self.phase = Phase::Recovery;
        self.recover(&mut oracle, &orphans, injected)?;
        self.phase = Phase::Check;
        let api = self.daemon.api().clone();
        let sandboxes = if self.fault.may_lose_sandboxes() {
            ExpectedSandboxes::MayBeLost
        } else {
            ExpectedSandboxes::Live
        };
        oracle.check(&api, sandboxes)?;
        if let Some(sweep) = sweep {
            work::check_sweep(&oracle.api(&api), &sweep);
            self.counts.record_sweep();
        }
        if self.fault == Fault::None || self.random.below(4) == 0 {
            work::check_job_control(&oracle.api(&api), self.number);
            self.counts.record_control();
        }
        self.remove_sandboxes(&oracle)?;
        self.counts.record_acknowledged(oracle.acknowledged());
        self.oracles.push(oracle);
        let recent = self.oracles.len().saturating_sub(RECHECKED_EPOCHS);
        for oracle in &mut self.oracles[recent..] {
            oracle.check(&api, ExpectedSandboxes::MayBeLost)?;
        }
        self.daemon.place.assert_no_panic();
        self.counts.record_fault(self.fault);
        Ok(())
    }

    /// Applies load and injects the fault partway through.
    fn load(&mut self, oracle: &mut Oracle, sandbox: Option<usize>) -> (Vec<Process>, LoadStats) {
        let stop = AtomicBool::new(false);
        let api = self.daemon.api().clone();
        let load = Load {
            tasks: 50 + self.random.below(250),
            jobs: 12,
            sandbox,
        };
        let delay = self.random.duration_below(400);
        let after = u32::try_from(self.random.below(10)).unwrap_or(0);
        let mut choices = Random::with_seed("load", self.random.next_u64());
        std::thread::scope(|scope| {
            let loading = scope.spawn(|| load.run(oracle, &api, &mut choices, &stop));
            std::thread::sleep(delay);
            self.fault.inject(self.shim, self.daemon, after);
            let orphans = self.kill();
            stop.store(self.fault.is_kill(), Ordering::Relaxed);
            (orphans, loading.join().expect("the load does not panic"))
        })
    }

    fn kill(&mut self) -> Vec<Process> {
        match self.fault {
            Fault::KillPrismd => {
                self.daemon.kill();
                Vec::new()
            }
            Fault::KillSupervisor => self.daemon.kill_supervisor(),
            Fault::KillBoth => {
                let orphans = self.daemon.kill_supervisor();
                self.daemon.kill();
                orphans
            }
            _ => Vec::new(),
        }
    }

    /// Clears the fault and brings the node back up.
    fn recover(&mut self, oracle: &mut Oracle, orphans: &[Process], injected: u32) -> Result<()> {
        if self.fault.is_fatal() {
            // If the load did not trigger the fault, the next write will.
            let api = self.daemon.api().clone();
            until("prismd to end", || {
                let headers = [("content-type", "application/json")];
                let body = br#"{"name": "probe", "role": "viewer"}"#;
                // This request may trigger the fault and fail.
                let _ = api.try_send("POST", "/api/v1/tokens", &headers, body);
                (!self.daemon.is_up()).then_some(())
            });
            let output = self.daemon.wait_for_exit();
            ensure!(output.code == Some(70), "{}", output.stderr);
        } else if !self.fault.is_kill() && self.fault != Fault::None {
            until("the fault to be met", || {
                let triggered = self.shim.injected_count() > injected;
                if !triggered {
                    // The fault began after the load ended, so trigger it with another job. The
                    // oracle retries unanswered submissions later.
                    let _ = oracle.submit(self.daemon.api(), 2);
                }
                triggered.then_some(())
            });
        }
        self.shim.set("");
        if !self.daemon.is_up() {
            self.daemon.start().context("starting again")?;
        }
        self.daemon.supervisor();
        until("the orphans to be stopped", || {
            (!orphans.iter().any(|o| o.is_alive())).then_some(())
        });
        Ok(())
    }

    /// Deletes the epoch's sandboxes to free memory for later epochs.
    fn remove_sandboxes(&self, oracle: &Oracle) -> Result<()> {
        let api = oracle.api(self.daemon.api());
        let list = api
            .try_send("GET", "/api/v1/sandboxes?limit=1000", &[], b"")?
            .json();
        for sandbox in list["items"].as_array().into_iter().flatten() {
            if sandbox["status"] == "RUNNING" {
                let id = sandbox["id"].as_str().unwrap_or_default();
                let response =
                    api.try_send("DELETE", &format!("/api/v1/sandboxes/{id}"), &[], b"")?;
                ensure!(response.status < 300, "deleting {id}: {}", response.text());
            }
        }
        Ok(())
    }
}
