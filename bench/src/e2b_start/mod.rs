//! `e2b-start`: times sandboxes through the unchanged E2B Python SDK. Compares create plus a first command with `docker run` of
//! the same image, and forks of a large sandbox with empty sandboxes.
//!
//! Needs root, because everything runs in network namespaces that have only loopback, and 13 GiB of memory.

use anyhow::{Context, Result};
use prism_driver_kit::docker::DockerEngine;
use serde_json::{Value, json};

use crate::Scale;
use crate::shell::Shell;
use crate::stats::{block_on, ratio};

const PYTHON: &str = "/opt/prism-test/e2b/sdk/bin/python";
const IMAGE: &str = "localhost/bench:1";
/// The name, numerator and denominator of each ratio.
const RATIOS: [(&str, &str, &str); 4] = [
    ("speedup_docker", "docker_ms", "start_ms"),
    (
        "speedup_docker_no_network",
        "docker_no_network_ms",
        "start_ms",
    ),
    ("fork_ratio", "forks_ms", "empty_ms"),
    ("fork_ratio_sequential", "forks_ms", "empty_sequential_ms"),
];

pub fn run(scale: Scale) -> Result<Value> {
    let mut shell = Shell::new()?;
    shell.time(&format!("{PYTHON} --version; docker --version"))?;
    shell.isolate_network()?;
    shell.write_image(IMAGE, "/bin/bash /usr/bin/head /usr/bin/cksum", "")?;
    block_on(async {
        shell
            .start_prismd(&format!("--e2b-template base={IMAGE}"))
            .map(drop)
    })?;
    let engine = DockerEngine::start();
    let (host, sizes) = (engine.host(), scale.pick("31 5 100 200", "1 1 2 2"));
    std::fs::write(shell.home().join("measure.py"), include_str!("measure.py"))?;
    shell.time(&format!(
        r#"export DOCKER_HOST='{host}'
docker load --input image.tar
prismctl image load image.tar --name {IMAGE}
prismctl sandbox env > variables; . ./variables
{PYTHON} measure.py {IMAGE} {sizes} > metrics.json"#
    ))?;
    let mut metrics: Value =
        serde_json::from_slice(&std::fs::read(shell.home().join("metrics.json"))?)?;
    for (name, numerator, denominator) in RATIOS {
        let times = metrics[numerator]
            .as_f64()
            .zip(metrics[denominator].as_f64());
        let (numerator, denominator) =
            times.with_context(|| format!("a time for {name} is missing"))?;
        metrics[name] = json!(ratio(numerator, denominator));
    }
    metrics["docker_version"] = json!(engine.docker(&["version", "--format={{.Server.Version}}"]));
    metrics["quick"] = json!(scale.quick);
    Ok(metrics)
}
