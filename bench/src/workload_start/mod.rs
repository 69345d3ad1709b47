//! `workload-start`: time from applying a workload until it is reported as running, compared with Nomad's `raw_exec` and
//! `docker run -d`. The sides take turns, and each removes its work before the next starts. The image is loaded beforehand, so
//! no side contacts a registry.
//!
//! Nomad and Docker need root. A peer that cannot run here has `null` metrics and a reason under `skipped`.

mod docker;
mod nomad;
mod prism;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::Scale;
use crate::shell::Shell;
use crate::stats::{percentile_ms, ratio};
use docker::DockerPeer;
use nomad::NomadAgent;
use prism::PrismNode;

const IMAGE: &str = "localhost/bench:1";
/// Pairs of a Prism side and a peer. Prism's containers have no bridge, so Docker is also measured without one.
const SPEEDUPS: [(&str, &str); 6] = [
    ("process", "nomad"),
    ("container", "nomad"),
    ("container", "docker"),
    ("container", "docker_no_network"),
    ("prismctl", "docker"),
    ("prismctl", "docker_no_network"),
];

/// Starts the command under the given name, removes it, and returns the time of the start.
type TimedStart<'a> = Box<dyn Fn(&str) -> Result<Duration> + 'a>;

pub fn run(scale: Scale) -> Result<Value> {
    let mut shell = Shell::new()?;
    shell.write_image(IMAGE, "/bin/sleep", "")?;
    let mut metrics = json!({"quick": scale.quick, "skipped": {}});
    // Nomad is first, because it changes this thread's network namespace.
    let nomad = available("nomad", NomadAgent::find(), &shell, &mut metrics)
        .map(|program| NomadAgent::start(&mut shell, &program))
        .transpose()?;
    let prism = PrismNode::start(&mut shell)?;
    let docker = available("docker", DockerPeer::find(&shell), &shell, &mut metrics)
        .map(|()| DockerPeer::start(&shell))
        .transpose()?;

    let mut sides: BTreeMap<&str, TimedStart<'_>> = BTreeMap::new();
    sides.insert("process", Box::new(|name| prism.time_process(name)));
    sides.insert("container", Box::new(|name| prism.time_container(name)));
    sides.insert(
        "prismctl",
        Box::new(|name| prism.time_prismctl(&shell, name)),
    );
    if let Some(nomad) = &nomad {
        metrics["nomad_version"] = nomad.version.clone();
        sides.insert("nomad", Box::new(move |name| nomad.time_start(name)));
    }
    if let Some(docker) = &docker {
        metrics["docker_version"] = json!(docker.version);
        for (side, network) in [("docker", "bridge"), ("docker_no_network", "none")] {
            sides.insert(side, Box::new(move |name| docker.time_start(name, network)));
        }
    }
    for (side, mut times) in take_turns(&sides, scale)? {
        metrics["samples"] = json!(times.len());
        metrics[format!("{side}_ms")] = json!(percentile_ms(&mut times, 0.5));
        metrics[format!("{side}_max_ms")] = json!(percentile_ms(&mut times, 1.0));
    }
    for (side, peer) in SPEEDUPS {
        let [side_ms, peer_ms] = [side, peer].map(|name| metrics[format!("{name}_ms")].as_f64());
        let speedup = peer_ms
            .zip(side_ms)
            .and_then(|(peer, side)| ratio(peer, side));
        metrics[format!("{peer}_ms")] = json!(peer_ms);
        metrics[format!("{side}_speedup_{peer}")] = json!(speedup);
    }
    Ok(metrics)
}

/// Returns what was found of a peer if it can run here, and otherwise reports why not.
fn available<T>(
    peer: &str,
    found: Result<T, String>,
    shell: &Shell,
    metrics: &mut Value,
) -> Option<T> {
    let reason = match found {
        Ok(found) if shell.time("unshare --net ip link set lo up").is_ok() => return Some(found),
        Ok(_) => "cannot create a network namespace; that needs root, unshare and ip".to_owned(),
        Err(reason) => reason,
    };
    eprintln!("skipping {peer}: {reason}");
    metrics["skipped"][peer] = json!(reason);
    None
}

fn take_turns<'a>(
    sides: &BTreeMap<&'a str, TimedStart<'_>>,
    scale: Scale,
) -> Result<BTreeMap<&'a str, Vec<Duration>>> {
    let (warm_ups, turns) = scale.pick((1, 15), (0, 1));
    let mut samples: BTreeMap<&str, Vec<Duration>> = BTreeMap::new();
    for turn in 0..warm_ups + turns {
        for (number, (side, start)) in sides.iter().enumerate() {
            // Lets the previous side's cleanup finish. The pause varies, because Nomad reports on a fixed tick.
            std::thread::sleep(Duration::from_millis(scale.pick(60 + 3 * turn, 0)));
            let took = start(&format!("start-{turn}-{number}"))
                .with_context(|| format!("cannot measure {side}"))?;
            if turn >= warm_ups {
                samples.entry(*side).or_default().push(took);
            }
        }
    }
    Ok(samples)
}
