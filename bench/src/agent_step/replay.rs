//! Times the replay of a journal on this build and on a release, each with its own SDK.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::prism::AgentNode;
use crate::stats::{percentile_ms, ratio};
use crate::{Scale, release_pair};

#[derive(Default)]
struct ReplaySamples {
    /// From the first replayed step to the last, as the program measures it.
    replays: Vec<Duration>,
    /// From the call to its reply, which adds the start of the process.
    wakes: Vec<Duration>,
}

/// A speedup above 1 favours this build.
pub async fn measure(scale: Scale) -> Result<Value> {
    let (steps, samples) = scale.pick((300, 15), (30, 2));
    eprintln!("replays of {steps} steps");
    let mut replay = json!({"steps": steps, "samples": samples, "released": null});
    let mut sides = Vec::new();
    for (key, programs) in release_pair::sides(&mut replay)? {
        let node = AgentNode::start_from(&programs)
            .with_context(|| format!("with the programs in {}", programs.display()))?;
        sides.push((key, node, ReplaySamples::default()));
    }
    for sample in 0..samples {
        for (_, node, samples) in &mut sides {
            let name = format!("replay-{sample}");
            samples.measure(node, &name, steps).await?;
        }
    }
    for (key, _node, mut samples) in sides {
        replay[key] = json!({
            "p50_ms": percentile_ms(&mut samples.replays, 0.5),
            "wake_p50_ms": percentile_ms(&mut samples.wakes, 0.5),
        });
    }
    for (key, time) in [("speedup", "p50_ms"), ("wake_speedup", "wake_p50_ms")] {
        let [old, new] = ["released", "current"].map(|side| replay[side][time].as_f64());
        replay[key] = json!(old.zip(new).and_then(|(old, new)| ratio(old, new)));
    }
    Ok(replay)
}

impl ReplaySamples {
    /// Lets a new agent record its steps and lose its process, and then wakes it.
    async fn measure(&mut self, node: &AgentNode, name: &str, steps: u64) -> Result<()> {
        let source = include_str!("replay_agent.py");
        let spec = json!({
            "command": ["/usr/bin/python3", "-c", source, steps.to_string()],
            "idle_after": "100ms",
            "resources": {"memory": "64Mi"},
        });
        node.create(name, spec).await?;
        node.wait_without_process(name, "WAITING").await?;
        let began = Instant::now();
        let reply = node.call(name, "report", Value::Null).await?;
        self.wakes.push(began.elapsed());
        let total: u64 = (0..steps).map(|number| number * number).sum();
        ensure!(
            reply["replayed"] == true && reply["total"] == total,
            "agent {name} did not replay its steps: {reply}"
        );
        let time = reply["ns"].as_u64().context("the reply has no time")?;
        self.replays.push(Duration::from_nanos(time));
        node.wait_without_process(name, "COMPLETED").await
    }
}
