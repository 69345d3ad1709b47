//! `beside-xargs`: compares Prism with `xargs -P` on one machine, at the same concurrency.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prism_spec::TASK_PATH;
use serde_json::{Value, json};

use crate::Scale;
use crate::host::cpus;
use crate::node::BenchNode;
use crate::stats::{block_on, round};

/// Number of rounds. The tools alternate so that background load affects both.
const ROUNDS: u32 = 15;

const LOOP_SOURCE: &str = "#include <stdio.h>
int main(void) {
    double sum = 0;
    #pragma omp parallel for reduction(+ : sum)
    for (long i = 1; i < 400000000; i++) sum += 1.0 / (double)i;
    printf(\"%f\\n\", sum);
}
";

const PART_SOURCE: &str = "#include <stdio.h>
#include <stdlib.h>
#include <string.h>
int part(const char *text) { return printf(\"%d %zu\\n\", N, strlen(text)); }
";

/// A program that runs `count` times. `{index}` in its arguments is replaced by the run's index.
struct Workload {
    name: &'static str,
    count: u32,
    command: Vec<&'static str>,
    /// Input files, uploaded from the directory in which `xargs` runs.
    files: &'static [&'static str],
}

fn workloads(scale: Scale) -> [Workload; 3] {
    [
        Workload {
            name: "python",
            count: scale.pick(400, 8),
            command: vec!["python3", "-c", "print(sum(range({index} * 100)))"],
            files: &[],
        },
        Workload {
            name: "openmp",
            count: scale.pick(8, 2),
            command: vec!["./loop"],
            files: &["loop"],
        },
        Workload {
            name: "compile",
            count: scale.pick(100, 4),
            command: vec![
                "cc",
                "-O1",
                "-DN={index}",
                "-c",
                "part.c",
                "-o",
                "{index}.o",
            ],
            files: &["part.c"],
        },
    ]
}

pub fn run(scale: Scale) -> Result<Value> {
    let dir = tempfile::tempdir()?;
    std::fs::write(dir.path().join("loop.c"), LOOP_SOURCE)?;
    std::fs::write(dir.path().join("part.c"), PART_SOURCE)?;
    let mut cc = Command::new("cc");
    cc.args(["-O1", "-fopenmp", "loop.c", "-o", "loop"]);
    let status = cc.current_dir(dir.path()).status();
    let status = status.context("cc does not start")?;
    ensure!(status.success(), "cc ended with {status}");
    block_on(async {
        let node = BenchNode::start(None).await?;
        let measured = measure(&node, dir.path(), scale).await;
        node.stop().await;
        measured
    })
}

async fn measure(node: &BenchNode, dir: &Path, scale: Scale) -> Result<Value> {
    let mut metrics = json!({"at_once": cpus(), "quick": scale.quick});
    for workload in workloads(scale) {
        let job = job(&workload, dir)?;
        let (mut xargs_time, mut prism_time) = (Duration::ZERO, Duration::ZERO);
        for _ in 0..scale.pick(ROUNDS, 1) {
            xargs_time += xargs(&workload, dir)?;
            prism_time += node.run_job(&job).await?;
        }
        let seconds = |took: Duration| round(took.as_secs_f64() / f64::from(scale.pick(ROUNDS, 1)));
        let (xargs, prism) = (seconds(xargs_time), seconds(prism_time));
        let ratio = round(prism_time.as_secs_f64() / xargs_time.as_secs_f64());
        eprintln!("{}: xargs {xargs} s, Prism {prism} s", workload.name);
        for (metric, value) in [("xargs_s", xargs), ("prism_s", prism), ("ratio", ratio)] {
            metrics[format!("{}_{metric}", workload.name)] = json!(value);
        }
    }
    Ok(metrics)
}

fn job(workload: &Workload, dir: &Path) -> Result<Value> {
    let files = workload.files.iter().map(|name| {
        let content = STANDARD.encode(std::fs::read(dir.join(name))?);
        Ok(json!({"path": name, "mode": "0755", "content_base64": content}))
    });
    Ok(json!({
        "job": workload.name, "command": workload.command, "array": workload.count,
        "files": files.collect::<Result<Vec<Value>>>()?,
        "resources": {"cpu": "1", "memory": "256Mi"},
    }))
}

/// Times the workload under `xargs`, with the same total number of threads as Prism.
fn xargs(workload: &Workload, dir: &Path) -> Result<Duration> {
    let start = Instant::now();
    let mut list = Command::new("seq");
    let last = (workload.count - 1).to_string();
    let mut list = list.args(["0", &last]).stdout(Stdio::piped()).spawn()?;
    let numbers = list.stdout.take().context("seq has no output")?;
    let status = Command::new("xargs")
        .args(["-P", &cpus().to_string(), "-I", "{index}"])
        .args(&workload.command)
        .env("OMP_NUM_THREADS", "1")
        // Resolve programs as a Prism task does.
        .env("PATH", TASK_PATH)
        // `cargo xtask` sets this, and the extra library lookups would slow only this side.
        .env_remove("LD_LIBRARY_PATH")
        .current_dir(dir)
        .stdin(numbers)
        .stdout(Stdio::null())
        .status()
        .context("xargs does not start")?;
    ensure!(status.success(), "xargs ended with {status}");
    list.wait()?;
    Ok(start.elapsed())
}
