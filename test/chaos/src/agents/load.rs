//! Starts the agents, sends them messages during the faults and checks them at the end.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::Totals;
use super::service::{ADDRESS, EffectService};
use crate::cluster_client::ClusterAccess;
use crate::cold_records::wait_until_cold;
use crate::operator::{Operator, eventually};

pub const NAMES: [&str; 3] = ["a0", "a1", "a2"];
/// The agent that stops between two messages, and so cools. The others keep their processes.
const SLEEPER: &str = NAMES[0];
/// Each message leaves a saved directory on the servers' small disks until garbage collection.
const MESSAGE_PAUSE: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct AgentLoad {
    access: ClusterAccess,
    operator: Operator,
    service: EffectService,
    /// The number of acknowledged messages of each agent.
    sent: [AtomicU64; NAMES.len()],
    resumes: AtomicU64,
    /// The number of processes that the finished agents had.
    runs: AtomicU64,
}

impl AgentLoad {
    pub fn deploy(access: &ClusterAccess) -> Result<Self> {
        let service = EffectService::bind()?;
        let operator = Operator::new(access);
        operator.place.write("agent.py", include_str!("agent.py"));
        for name in NAMES {
            let idle_after = if name == SLEEPER { "200ms" } else { "5s" };
            let line = format!(
                "agent run {name} --detach --idle-after={idle_after} --python=none --cpu=50m --memory=128Mi \
                 --network={ADDRESS} --env=EFFECTS_URL=http://{ADDRESS} -- python3 agent.py"
            );
            operator.retry(&line.split(' ').collect::<Vec<_>>())?;
        }
        Ok(Self {
            access: access.clone(),
            operator,
            service,
            sent: Default::default(),
            resumes: AtomicU64::new(0),
            runs: AtomicU64::new(0),
        })
    }

    /// Sends messages and serves the agents' effects until `stop` is set.
    pub fn run_until(&self, stop: &AtomicBool) {
        std::thread::scope(|scope| {
            for (name, sent) in NAMES.into_iter().zip(&self.sent) {
                scope.spawn(move || {
                    while !stop.load(Ordering::Relaxed) {
                        // Commands may fail during a fault. `finish` requires them to succeed.
                        let _ = self.send_next(name, sent);
                        let _ = self.view(name);
                        std::thread::sleep(MESSAGE_PAUSE);
                    }
                });
            }
            self.service.serve_until(|| stop.load(Ordering::Relaxed));
        });
    }

    /// Sends the first message that has not been acknowledged.
    fn send_next(&self, name: &str, sent: &AtomicU64) -> Result<()> {
        self.send(name, &sent.load(Ordering::Relaxed).to_string())?;
        sent.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn send(&self, name: &str, body: &str) -> Result<()> {
        let key = format!("--key={name}-{body}");
        self.operator
            .run(&["agent", "send", name, body, &key])
            .map(drop)
    }

    /// Returns an agent's view. Like an operator, resumes an agent that a full disk may have parked.
    fn view(&self, name: &str) -> Result<Value> {
        let view = self.operator.get("agent", name)?;
        let is_fixable = matches!(
            view["reason"].as_str(),
            Some("start_failed" | "save_failed")
        );
        if view["state"] == "PARKED" && is_fixable {
            self.operator.run(&["agent", "resume", name])?;
            self.resumes.fetch_add(1, Ordering::Relaxed);
        }
        Ok(view)
    }

    /// Lets each agent finish, checks it and removes it.
    pub fn finish(&self) -> Result<()> {
        std::thread::scope(|scope| {
            let check = scope.spawn(|| {
                NAMES
                    .into_iter()
                    .zip(&self.sent)
                    .try_for_each(|(name, sent)| {
                        self.finish_agent(name, sent)
                            .with_context(|| format!("agent {name}"))
                    })
            });
            self.service.serve_until(|| check.is_finished());
            check.join().ok().context("the agents' check panicked")?
        })
    }

    fn finish_agent(&self, name: &str, sent: &AtomicU64) -> Result<()> {
        // The last attempt may have been delivered without an acknowledgement.
        eventually("the last message", || self.send_next(name, sent))?;
        if name == SLEEPER {
            eventually("the agent to sleep", || {
                let view = self.view(name)?;
                ensure!(
                    view["state"] == "WAITING" && view["instance"].is_null(),
                    "{view}"
                );
                Ok(())
            })?;
            wait_until_cold(&self.access, "agent")?;
        }
        eventually("the stop message", || self.send(name, "stop"))?;
        let view = eventually("the agent to complete", || {
            let view = self.view(name)?;
            ensure!(view["state"] == "COMPLETED", "{view}");
            Ok(view)
        })?;
        let runs = view["fence"].as_u64().unwrap_or(0);
        self.runs.fetch_add(runs, Ordering::Relaxed);
        let totals = |field: &str| serde_json::from_value::<Totals>(view["result"][field].clone());
        let log = self.service.logs.lock().remove(name).unwrap_or_default();
        log.check(
            sent.load(Ordering::Relaxed),
            totals("journal")?,
            totals("directory")?,
        )?;
        self.operator.run(&["agent", "rm", name]).map(drop)
    }

    pub fn report(&self) -> Value {
        let sent: u64 = self
            .sent
            .iter()
            .map(|sent| sent.load(Ordering::Relaxed))
            .sum();
        json!({
            "messages_acknowledged": sent,
            "runs": self.runs.load(Ordering::Relaxed),
            "resumed_after_parking": self.resumes.load(Ordering::Relaxed),
        })
    }
}
