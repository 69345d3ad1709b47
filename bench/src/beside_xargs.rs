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

/// The sides are measured in turn, so many times: what else the machine does meets both.
const ROUNDS: u32 = 15;

const LOOP: &str = "#include <stdio.h>
int main(void) {
    double sum = 0;
    #pragma omp parallel for reduction(+ : sum)
    for (long i = 1; i < 400000000; i++) sum += 1.0 / (double)i;
    printf(\"%f\\n\", sum);
}
";

const PART: &str = "#include <stdio.h>
#include <stdlib.h>
#include <string.h>
int part(const char *text) { return printf(\"%d %zu\\n\", N, strlen(text)); }
";

/// A program that runs `count` times; `{index}` in its arguments is the number.
struct Kind {
    name: &'static str,
    count: u32,
    command: Vec<&'static str>,
    /// Files that it needs, which are in the directory of the other side too.
    files: &'static [&'static str],
}

fn kinds(scale: Scale) -> [Kind; 3] {
    [
        Kind {
            name: "python",
            count: scale.pick(400, 8),
            command: vec!["python3", "-c", "print(sum(range({index} * 100)))"],
            files: &[],
        },
        Kind {
            name: "openmp",
            count: scale.pick(8, 2),
            command: vec!["./loop"],
            files: &["loop"],
        },
        Kind {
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
    std::fs::write(dir.path().join("loop.c"), LOOP)?;
    std::fs::write(dir.path().join("part.c"), PART)?;
    let mut cc = Command::new("cc");
    cc.args(["-O1", "-fopenmp", "loop.c", "-o", "loop"]);
    let made = cc.current_dir(dir.path()).status();
    let made = made.context("cc does not start")?;
    ensure!(made.success(), "cc ended with {made}");
    block_on(async {
        let bed = BenchNode::start(None).await?;
        let measured = measure(&bed, dir.path(), scale).await;
        bed.stop().await;
        measured
    })
}

async fn measure(bed: &BenchNode, dir: &Path, scale: Scale) -> Result<Value> {
    let mut metrics = json!({"at_once": cpus(), "quick": scale.quick});
    for kind in kinds(scale) {
        let job = job(&kind, dir)?;
        let (mut by_hand, mut by_prism) = (Duration::ZERO, Duration::ZERO);
        for _ in 0..scale.pick(ROUNDS, 1) {
            by_hand += xargs(&kind, dir)?;
            by_prism += bed.run_job(&job).await?;
        }
        let seconds = |took: Duration| round(took.as_secs_f64() / f64::from(scale.pick(ROUNDS, 1)));
        let (xargs, prism) = (seconds(by_hand), seconds(by_prism));
        let ratio = round(by_prism.as_secs_f64() / by_hand.as_secs_f64());
        eprintln!("{}: xargs {xargs} s, Prism {prism} s", kind.name);
        for (what, value) in [("xargs_s", xargs), ("prism_s", prism), ("ratio", ratio)] {
            metrics[format!("{}_{what}", kind.name)] = json!(value);
        }
    }
    Ok(metrics)
}

fn job(kind: &Kind, dir: &Path) -> Result<Value> {
    let files = kind.files.iter().map(|name| {
        let content = STANDARD.encode(std::fs::read(dir.join(name))?);
        Ok(json!({"path": name, "mode": "0755", "content_base64": content}))
    });
    Ok(json!({
        "job": kind.name, "command": kind.command, "array": kind.count,
        "files": files.collect::<Result<Vec<Value>>>()?,
        "resources": {"cpu": "1", "memory": "256Mi"},
    }))
}

/// The same by hand, with as many threads in all.
fn xargs(kind: &Kind, dir: &Path) -> Result<Duration> {
    let start = Instant::now();
    let mut list = Command::new("seq");
    let last = (kind.count - 1).to_string();
    let mut list = list.args(["0", &last]).stdout(Stdio::piped()).spawn()?;
    let numbers = list.stdout.take().context("seq has no output")?;
    let status = Command::new("xargs")
        .args(["-P", &cpus().to_string(), "-I", "{index}"])
        .args(&kind.command)
        .env("OMP_NUM_THREADS", "1")
        // The same programs as a task finds.
        .env("PATH", TASK_PATH)
        .current_dir(dir)
        .stdin(numbers)
        .stdout(Stdio::null())
        .status()
        .context("xargs does not start")?;
    ensure!(status.success(), "xargs ended with {status}");
    list.wait()?;
    Ok(start.elapsed())
}
