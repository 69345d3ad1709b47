//! `python-start`: times `import pandas` in tasks whose environment has no bytecode, as uv leaves it, and in a shell.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::dev_server::DevServer;
use crate::release_pair::released_bin_dir;
use crate::shell::Shell;
use crate::stats::{median, ratio, round};
use crate::{Scale, servers};

/// The packages that the sandbox Python pins, which are built for the system's Python.
const PACKAGES: &str = "/usr/local/lib/prism/interpreter";
/// A task has one CPU, so both sides use one thread.
const SCRIPT: &str = "import os, time
os.environ['OPENBLAS_NUM_THREADS'] = '1'
start = time.perf_counter()
import pandas
print(time.perf_counter() - start)";
const COMMAND: [&str; 3] = ["python3", "-c", SCRIPT];
const AWAIT_BYTECODE: &str = "for _ in $(seq 1200); do
    find . -name trees -prune -o -name objects -prune -o -name compiling -prune -o -path '*/bytecode/*/layer' -print -quit | grep -q . && exit
    sleep 0.1
done; false";

pub fn run(scale: Scale) -> Result<Value> {
    if !Path::new(PACKAGES).join("pandas").is_dir() {
        return Ok(json!({"skipped": format!("needs pandas in {PACKAGES}")}));
    }
    let shell = Shell::new()?;
    // The shell gets a copy, because it writes bytecode.
    shell.time(&format!(
        "for venv in fresh used; do
            /usr/bin/python3 -m venv --without-pip $venv
            (cd {PACKAGES}; tar -c --exclude __pycache__ pandas* numpy* dateutil six.py) | tar -xC $venv/lib/python*/site-packages
        done"
    ))?;
    let venv = shell.home().join("fresh");
    let in_shell = || parse_seconds(&shell_output(&shell)?);
    in_shell()?;

    let server = DevServer::start(&servers::bin_dir()?)?;
    let (first, first_run) = in_task(&server, &venv)?;
    let first_ended = Instant::now();
    let (while_compiling, _) = in_task(&server, &venv)?;
    let compiled = server.shell.time(AWAIT_BYTECODE);
    compiled.context("the environment was not compiled")?;
    let compiled_after = first_ended.elapsed();
    let (mut tasks, mut shells) = (Vec::new(), Vec::new());
    for _ in 0..scale.pick(15, 2) {
        tasks.push(in_task(&server, &venv)?.0);
        shells.push(in_shell()?);
    }
    let ms = |time: Duration| round(time.as_secs_f64() * 1e3);
    let (second_ms, shell_ms) = (ms(median(tasks)), ms(median(shells)));
    let mut metrics = json!({
        "quick": scale.quick,
        "first_ms": ms(first),
        "first_run_ms": ms(first_run),
        "back_to_back_ms": ms(while_compiling),
        "compiled_after_s": round(compiled_after.as_secs_f64()),
        "second_ms": second_ms,
        "shell_ms": shell_ms,
        "second_vs_shell": ratio(second_ms, shell_ms),
    });
    if let Some(dir) = released_bin_dir() {
        let released = DevServer::start(&dir)?;
        let (_, released_run) = in_task(&released, &venv)?;
        metrics["released_first_run_ms"] = json!(ms(released_run));
        metrics["first_run_vs_released"] = json!(ratio(ms(first_run), ms(released_run)));
        metrics["released_second_ms"] = json!(ms(in_task(&released, &venv)?.0));
    }
    Ok(metrics)
}

/// Returns the durations of the import and of the whole `prismctl run`.
fn in_task(server: &DevServer, venv: &Path) -> Result<(Duration, Duration)> {
    let run = server.run(("--python", venv.as_os_str()), &COMMAND)?;
    Ok((parse_seconds(&run.stdout)?, run.duration))
}

fn shell_output(shell: &Shell) -> Result<String> {
    let mut python = shell.command("env")?;
    let output = python.args(["used/bin/python3", "-c", SCRIPT]).output()?;
    Ok(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn parse_seconds(output: &str) -> Result<Duration> {
    let seconds = output.trim().parse();
    let seconds = seconds.with_context(|| format!("the script printed {output}"))?;
    Ok(Duration::from_secs_f64(seconds))
}
