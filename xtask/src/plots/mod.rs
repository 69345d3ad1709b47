//! `cargo xtask plots`: runs the benchmarks that produce curves, saves their output in `docs/reference/performance/` and plots
//! it.

mod chart;

use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::bench;
use crate::bench::saved::{DIR, ResultStore};
use crate::repo::Repo;
use chart::{Chart, Series};

/// Extracts a value from a point of a curve, if present.
type ValueFn = fn(&Value) -> Option<f64>;

/// Describes how to draw one plot from a benchmark's curve.
struct Plot {
    bench: &'static str,
    file: &'static str,
    title: &'static str,
    x_label: &'static str,
    y_label: &'static str,
    /// Selects the points to draw.
    filter: fn(&Value) -> bool,
    x: ValueFn,
    series: &'static [(&'static str, ValueFn)],
}

fn per_sandbox(point: &Value, seconds: &str) -> Option<f64> {
    Some(point[seconds].as_f64()? * 1000.0 / point["count"].as_f64()?)
}

const PLOTS: &[Plot] = &[
    Plot {
        bench: "task-overhead",
        file: "task-overhead",
        title: "Overhead per task",
        x_label: "tasks in the job",
        y_label: "microseconds per task",
        filter: |_| true,
        x: |p| p["tasks"].as_f64(),
        series: &[("no-op tasks", |p| p["us_per_task"].as_f64())],
    },
    Plot {
        bench: "burst",
        file: "burst",
        title: "Time to create and remove many sandboxes",
        x_label: "sandboxes",
        y_label: "milliseconds per sandbox",
        filter: |_| true,
        x: |p| p["count"].as_f64(),
        series: &[
            ("create", |p| per_sandbox(p, "up_s")),
            ("remove", |p| per_sandbox(p, "down_s")),
        ],
    },
    Plot {
        bench: "sandbox-start",
        file: "sandbox-start-alive",
        title: "Sandbox start time by number running",
        x_label: "running sandboxes",
        y_label: "milliseconds to the first byte",
        filter: |p| p["at_once"] == 1,
        x: |p| Some(p["alive"].as_f64()?.max(1.0)),
        series: &[
            ("p50", |p| p["p50_ms"].as_f64()),
            ("p99", |p| p["p99_ms"].as_f64()),
        ],
    },
    Plot {
        bench: "sandbox-start",
        file: "sandbox-start-at-once",
        title: "Sandbox start time by concurrency",
        x_label: "concurrent starts",
        y_label: "milliseconds to the first byte",
        filter: |p| p["alive"] == 0,
        x: |p| p["at_once"].as_f64(),
        series: &[
            ("p50", |p| p["p50_ms"].as_f64()),
            ("p99", |p| p["p99_ms"].as_f64()),
        ],
    },
    Plot {
        bench: "worker-scale",
        file: "worker-scale",
        title: "Server CPU use with idle workers",
        x_label: "connected workers",
        y_label: "percent of one CPU",
        filter: |_| true,
        x: |p| p["workers"].as_f64(),
        series: &[("server", |p| p["heartbeat_cpu_percent"].as_f64())],
    },
    Plot {
        bench: "worker-scale",
        file: "worker-scale-list",
        title: "Time to list nodes",
        x_label: "connected workers",
        y_label: "milliseconds",
        filter: |_| true,
        x: |p| p["workers"].as_f64(),
        series: &[
            ("first 100", |p| p["node_ls_ms"].as_f64()),
            ("all", |p| p["node_ls_all_ms"].as_f64()),
        ],
    },
];

/// Runs the benchmarks and draws the plots. With `--kept`, uses the saved results instead.
pub fn main(repo: &Repo, args: &[String]) -> Result<ExitCode> {
    let use_saved = match args {
        [] => false,
        [flag] if flag == "--kept" => true,
        _ => bail!("usage: cargo xtask plots [--kept]"),
    };
    let store = ResultStore::open(repo, false)?;
    if !use_saved {
        bench::measure(repo, &store, &benches())?;
    }
    bench::write_files(repo, draw_all(&store)?)?;
    Ok(ExitCode::SUCCESS)
}

/// The benchmarks that have a plot.
pub fn benches() -> Vec<&'static str> {
    let mut names: Vec<&str> = PLOTS.iter().map(|plot| plot.bench).collect();
    names.dedup();
    names
}

/// Returns each plot's path from the repository root and its SVG.
pub fn draw_all(store: &ResultStore) -> Result<Vec<(String, String)>> {
    let mut files = Vec::new();
    for plot in PLOTS {
        let svg = draw(plot, &store.load(plot.bench)?)?;
        files.push((format!("{DIR}/{}.svg", plot.file), svg));
    }
    Ok(files)
}

fn draw(plot: &Plot, result: &Value) -> Result<String> {
    let curve = result["metrics"]["curve"]
        .as_array()
        .with_context(|| format!("{} has no curve", plot.bench))?;
    let points: Vec<&Value> = curve.iter().filter(|p| (plot.filter)(p)).collect();
    let mut series = Vec::new();
    for &(name, y) in plot.series {
        let line: Option<Vec<(f64, f64)>> = points.iter().map(|p| (plot.x)(p).zip(y(p))).collect();
        let points = line
            .filter(|line| !line.is_empty())
            .with_context(|| format!("the curve of {} lacks values for {name:?}", plot.bench))?;
        series.push(Series { name, points });
    }
    let host = &result["host"];
    let cpus = host["cpus"].as_u64().unwrap_or_default();
    let kernel = host["kernel"].as_str().unwrap_or("?");
    Ok(Chart {
        title: plot.title,
        note: format!(
            "{cpus} CPUs, Linux {}",
            kernel.split('-').next().unwrap_or(kernel)
        ),
        x_label: plot.x_label,
        y_label: plot.y_label,
        series,
    }
    .svg())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_plot_renders_from_a_sample_curve() {
        let result = json!({"metrics": {"curve": [
            {"tasks": 10, "us_per_task": 3.0, "count": 10, "up_s": 1.0, "down_s": 0.5, "alive": 0, "at_once": 1, "p50_ms": 1.0, "p99_ms": 2.0,
             "workers": 100, "heartbeat_cpu_percent": 1.0, "node_ls_ms": 1.0, "node_ls_all_ms": 1.0},
            {"tasks": 100, "us_per_task": 4.0, "count": 100, "up_s": 2.0, "down_s": 0.5, "alive": 0, "at_once": 1, "p50_ms": 1.5, "p99_ms": 9.0,
             "workers": 5000, "heartbeat_cpu_percent": 9.0, "node_ls_ms": 5.0, "node_ls_all_ms": 90.0},
        ]}, "host": {"cpus": 2, "kernel": "6.1.0-x"}});
        for plot in PLOTS {
            let svg = draw(plot, &result).unwrap();
            assert_eq!(
                svg.matches("<polyline").count(),
                plot.series.len(),
                "{}",
                plot.file
            );
            assert!(svg.contains(plot.title) && svg.contains("Linux 6.1.0"));
        }
        assert!(draw(&PLOTS[0], &json!({})).is_err(), "no curve, no plot");
        let incomplete = json!({"metrics": {"curve": [{"tasks": 10}]}});
        assert!(draw(&PLOTS[0], &incomplete).is_err());
    }
}
