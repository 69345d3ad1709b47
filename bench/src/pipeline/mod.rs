//! `pipeline`: compares a local `prismctl run` with Snakemake on three stages that pass files.
//!
//! Each task of the first stage writes a file, each task of the second merges two neighbouring
//! files, and one last task gathers the results.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::Scale;
use crate::host::cpus;
use crate::shell::Shell;
use crate::stats::{median, ratio, round};

const SNAKEMAKE: &str = "/opt/prism-test/snakemake/bin/snakemake";
/// No round starts after this time, so that a slow host takes fewer samples instead of longer.
const TIME_BUDGET: Duration = Duration::from_secs(100);

/// One side of the comparison.
struct PipelineTool {
    file_name: &'static str,
    definition: &'static str,
    /// Runs the pipeline, and writes its account of the run to `log`.
    run: String,
    /// Fails unless `log` shows that the last run started no task.
    check_idle: &'static str,
    /// Puts the last stage's output in the file `report`.
    fetch_report: &'static str,
    cold: Vec<Duration>,
    rerun: Vec<Duration>,
}

impl PipelineTool {
    fn prism() -> Self {
        Self {
            file_name: "pipeline.yaml",
            definition: include_str!("pipeline.yaml"),
            run: "prismctl run pipeline.yaml -o json > log".to_owned(),
            check_idle: r#"test "$(grep -o '"status": *"CACHED"' log | wc -l)" = 3"#,
            fetch_report: "cp prism-outputs/gather-*/report .",
            cold: Vec::new(),
            rerun: Vec::new(),
        }
    }

    fn snakemake() -> Self {
        Self {
            file_name: "Snakefile",
            definition: include_str!("Snakefile"),
            run: format!(
                "{SNAKEMAKE} --cores {} > log 2>&1 || {{ tail log >&2; false; }}",
                cpus()
            ),
            check_idle: "grep -q 'Nothing to be done' log",
            fetch_report: "true",
            cold: Vec::new(),
            rerun: Vec::new(),
        }
    }

    /// Times a first run and an unchanged one in a new home directory, and returns the final output.
    fn measure(&mut self, parts: usize) -> Result<String> {
        let shell = Shell::new()?;
        let definition = self.definition.replace("PARTS", &parts.to_string());
        let definition = definition.replace("PAIRS", &(parts - 1).to_string());
        fs::write(shell.home().join(self.file_name), definition)?;
        self.cold.push(shell.time(&self.run)?);
        self.rerun.push(shell.time(&self.run)?);
        let is_idle = shell.time(self.check_idle).is_ok();
        ensure!(is_idle, "the unchanged {} ran tasks again", self.file_name);
        shell.time(self.fetch_report)?;
        let report = fs::read_to_string(shell.home().join("report"))
            .with_context(|| format!("{} left no report", self.file_name))?;
        let lines = report.lines().count();
        ensure!(
            lines == parts - 1,
            "the report of {} has {lines} lines",
            self.file_name
        );
        Ok(report)
    }
}

pub fn run(scale: Scale) -> Result<Value> {
    if !rustix::process::geteuid().is_root() {
        return Ok(json!({"skipped": "needs root, for a network namespace"}));
    }
    // Snakemake has no telemetry setting, and without a route out it cannot send anything.
    let mut shell = Shell::new()?;
    shell.isolate_network()?;
    let version = snakemake_version(&shell)?;
    let mut tools = vec![PipelineTool::prism()];
    tools.extend(version.is_some().then(PipelineTool::snakemake));
    let (parts, started) = (scale.pick(100, 4), Instant::now());
    for turn in 0..scale.pick(7, 1) {
        if started.elapsed() > TIME_BUDGET {
            break;
        }
        // Alternate which tool runs first, because the speed of a shared machine drifts.
        let mut order: Vec<&mut PipelineTool> = tools.iter_mut().collect();
        if turn % 2 == 1 {
            order.reverse();
        }
        let reports = order.into_iter().map(|tool| tool.measure(parts));
        let reports = reports.collect::<Result<Vec<String>>>()?;
        ensure!(
            reports.first() == reports.last(),
            "Prism and Snakemake wrote different reports"
        );
    }
    for tool in &tools {
        eprintln!(
            "{}: cold {:.2?}, rerun {:.2?}",
            tool.file_name, tool.cold, tool.rerun
        );
    }
    let (prism, peer) = (&tools[0], tools.get(1));
    let mut metrics = json!({
        "quick": scale.quick,
        "tasks": 2 * parts,
        "at_once": cpus(),
        "rounds": prism.cold.len(),
        "snakemake_version": version,
    });
    compare(
        &mut metrics,
        "cold",
        &prism.cold,
        peer.map(|it| it.cold.as_slice()),
    );
    compare(
        &mut metrics,
        "rerun",
        &prism.rerun,
        peer.map(|it| it.rerun.as_slice()),
    );
    if peer.is_none() {
        metrics["skipped"] = json!({"snakemake": "run scripts/setup-test-host --long"});
    }
    Ok(metrics)
}

/// Returns `None` without Snakemake. The call also loads its modules into the page cache.
fn snakemake_version(shell: &Shell) -> Result<Option<String>> {
    if !Path::new(SNAKEMAKE).exists() {
        return Ok(None);
    }
    shell.time(&format!("{SNAKEMAKE} --version > version"))?;
    let version = fs::read_to_string(shell.home().join("version"))?;
    Ok(Some(version.trim().to_owned()))
}

/// Adds both medians, and how many times as fast Prism is.
fn compare(metrics: &mut Value, case: &str, prism: &[Duration], peer: Option<&[Duration]>) {
    let seconds = |times: &[Duration]| median(times.to_vec()).as_secs_f64();
    let (prism, peer) = (seconds(prism), peer.map(seconds));
    metrics[format!("{case}_prism_s")] = json!(round(prism));
    metrics[format!("{case}_snakemake_s")] = json!(peer.map(round));
    metrics[format!("{case}_speedup")] = json!(peer.and_then(|peer| ratio(peer, prism)));
}
