//! `agent-files`: what a checkout adds to a step that changes nothing, and to one that changes one file.
//!
//! Agents with checkouts of different sizes run on one server, and are sampled in turns. The previous release runs the
//! smaller checkout beside them.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Map, Value, json};

use crate::agent_step::prism::AgentNode;
use crate::stats::{block_on, percentile_ms, ratio};
use crate::{Scale, release_pair};

const FLAGS: &str = "--python none --memory 256Mi --idle-after 10m";
const KINDS: [&str; 2] = ["no_change", "one_file"];
const TARGET_RATIO: f64 = 1.2;

/// An agent with a checkout, and the times of its steps for each of [`KINDS`].
struct CheckoutAgent<'a> {
    node: &'a AgentNode,
    name: String,
    root: &'static str,
    files: usize,
    times: [Vec<Duration>; 2],
}

impl<'a> CheckoutAgent<'a> {
    async fn start(node: &'a AgentNode, root: &'static str, files: usize) -> Result<Self> {
        let name = format!("{}-{files}", root.trim_start_matches('/'));
        eprintln!("checking out {files} files in {root}");
        node.start_program(&name, include_str!("checkout_agent.py"), FLAGS)?;
        let request = json!({"root": root, "files": files});
        node.call(&name, "check_out", request).await?;
        Ok(Self {
            node,
            name,
            root,
            files,
            times: Default::default(),
        })
    }

    async fn time_steps(&self, kind: &str, steps: usize) -> Result<Vec<Duration>> {
        let request = json!({"kind": kind, "root": self.root, "steps": steps});
        let times = self.node.call(&self.name, "time_steps", request).await?;
        let times: Vec<u64> = serde_json::from_value(times)?;
        ensure!(times.len() == steps, "{} skipped steps", self.name);
        Ok(times.into_iter().map(Duration::from_nanos).collect())
    }

    fn percentile_ms(&self, kind: usize, share: f64) -> f64 {
        percentile_ms(&mut self.times[kind].clone(), share)
    }

    /// `ratio` is this agent's median over that of `base`.
    fn summary(&self, base: &Self) -> Value {
        let mut summary = json!({"files": self.files});
        for (kind, name) in KINDS.into_iter().enumerate() {
            let p50 = self.percentile_ms(kind, 0.5);
            let ratio = ratio(p50, base.percentile_ms(kind, 0.5));
            summary[name] = json!({
                "p50_ms": p50,
                "p99_ms": self.percentile_ms(kind, 0.99),
                "ratio": ratio,
                "meets_target": ratio.is_some_and(|ratio| ratio <= TARGET_RATIO),
            });
        }
        summary
    }

    /// Reports a released build's times. `ratio` is the median of `current` over this agent's.
    fn comparison(&self, current: &Self) -> Value {
        let mut summary = json!({"files": self.files});
        for (kind, name) in KINDS.into_iter().enumerate() {
            let p50 = self.percentile_ms(kind, 0.5);
            let ratio = ratio(current.percentile_ms(kind, 0.5), p50);
            summary[name] = json!({"p50_ms": p50, "ratio": ratio});
        }
        summary
    }
}

pub fn run(scale: Scale) -> Result<Value> {
    let (medium, large) = scale.pick((3_000, 19_000), (100, 400));
    let programs = release_pair::released_bin_dir();
    block_on(async {
        let node = AgentNode::start()?;
        let released = programs.map(|programs| AgentNode::start_from(&programs));
        let released = released.transpose()?;
        let sides = [
            ("empty", "/agent", 0),
            ("medium", "/agent", medium),
            ("large", "/agent", large),
            ("workdir", "/work", medium),
        ];
        let mut agents = Vec::new();
        for (_, root, files) in sides {
            agents.push(CheckoutAgent::start(&node, root, files).await?);
        }
        if let Some(node) = &released {
            agents.push(CheckoutAgent::start(node, "/agent", medium).await?);
        }
        sample(&mut agents, scale).await?;
        let summaries = sides.iter().zip(&agents);
        let mut metrics = Map::from_iter(
            summaries.map(|((key, ..), agent)| (key.to_string(), agent.summary(&agents[0]))),
        );
        let released = agents.get(sides.len());
        let skipped = match released {
            Some(_) => json!({}),
            None => {
                json!({"released": release_pair::skip_reason()})
            }
        };
        let released = released.map(|agent| agent.comparison(&agents[1]));
        metrics.insert("released".to_owned(), json!(released));
        metrics.insert("skipped".to_owned(), skipped);
        metrics.insert("samples".to_owned(), json!(agents[0].times[0].len()));
        metrics.insert("quick".to_owned(), json!(scale.quick));
        Ok(Value::Object(metrics))
    })
}

/// Round 0 warms up. Each round begins with another agent, so that drift affects all alike.
async fn sample(agents: &mut [CheckoutAgent<'_>], scale: Scale) -> Result<()> {
    let (rounds, steps) = scale.pick((15, 40), (2, 5));
    for round in 0..=rounds {
        for (kind, name) in KINDS.into_iter().enumerate() {
            for turn in 0..agents.len() {
                let agent = &mut agents[(round + turn) % agents.len()];
                let times = agent.time_steps(name, steps).await?;
                if round > 0 {
                    agent.times[kind].extend(times);
                }
            }
        }
    }
    Ok(())
}
