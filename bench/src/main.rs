//! `prism-bench NAME`: runs one bench on this machine and prints one JSON object, `{name, metrics, host, profile}`.
//!
//! Both sides of a comparison are measured in the same run. Progress goes to standard error. `cargo xtask bench` calls it.

#![forbid(unsafe_code)]

mod agent_files;
mod agent_step;
mod agent_turn;
mod backup_load;
mod beside_parallel;
mod beside_xargs;
mod burst;
mod dashboard;
mod deploy;
mod dev_server;
mod e2b_start;
mod exhaustion;
mod failover;
mod fleet;
mod forks;
mod host;
mod idle_footprint;
mod image_layers;
mod image_start;
mod large_state;
mod leaks;
mod microvm_start;
mod model_calls;
mod node;
mod pipeline;
mod placement;
mod plane;
mod pools;
mod procs;
mod profile;
mod proxy;
mod python_start;
mod python_upload;
mod release_pair;
mod sandbox_start;
mod searches;
mod servers;
mod shell;
mod simulated_workers;
mod slow_members;
mod stats;
mod store_commit;
mod streams;
mod task_overhead;
mod task_throughput;
mod volume_backup;
mod worker_scale;
mod workload_burst;
mod workload_start;
mod workload_wake;
mod workloads;

use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use prism_types::nearest;
use serde_json::{Value, json};

const USAGE: &str = "usage: prism-bench NAME [--quick] [--json] [--allow-unoptimised], or prism-bench --list\n\
    large-state also takes --records=N (1000000), --samples=N (10000) and --woken=N (10000)";
const NOT_OPTIMISED: &str = "not every program is a release build; run `cargo xtask bench`, \
    with PRISM_BIN_DIR unset or set to a directory named release";

/// Selects a full or a quick benchmark run, or the sizes of `large-state`.
#[derive(Clone, Copy, Debug, Default)]
struct Scale {
    quick: bool,
    /// The number of agents, and also of jobs.
    records: Option<u64>,
    /// The agents that really run before the others are copied from them.
    samples: Option<u64>,
    /// The agents that are woken at once.
    woken: Option<u64>,
}

impl Scale {
    /// Returns the value for the selected scale.
    fn pick<T>(self, full: T, quick: T) -> T {
        if self.quick { quick } else { full }
    }

    /// Applies a flag such as `--records=1000`. Returns `None` for any other argument.
    fn set_size(&mut self, flag: &str) -> Option<()> {
        let (name, value) = flag.split_once('=')?;
        let size = match name {
            "--records" => &mut self.records,
            "--samples" => &mut self.samples,
            "--woken" => &mut self.woken,
            _ => return None,
        };
        *size = Some(value.parse().ok()?);
        Some(())
    }

    fn has_sizes(self) -> bool {
        self.records.or(self.samples).or(self.woken).is_some()
    }
}

/// A named benchmark.
struct Bench {
    name: &'static str,
    about: &'static str,
    /// Runs the benchmark and returns its metrics as a JSON object.
    run: fn(Scale) -> Result<Value>,
}

const BENCHES: &[Bench] = &[
    Bench {
        name: "agent-files",
        about: "a step that changes no file or one, beside 0, 3,000 and 19,000 files, and in the last release",
        run: agent_files::run,
    },
    Bench {
        name: "agent-sleep",
        about: "wake time and memory of sleeping agents",
        run: agent_step::run_sleep,
    },
    Bench {
        name: "agent-step",
        about: "latency and throughput of durable steps, compared with Restate and DBOS; a replay, compared with the last release",
        run: agent_step::run,
    },
    Bench {
        name: "agent-turn",
        about: "cold wake and warm turn of a chat after 5 and 5,000 turns; its storage compared with its text",
        run: agent_turn::run,
    },
    Bench {
        name: "agent-wake",
        about: "the part of agent-sleep that compares waking a frozen agent that imports openai with a cold start",
        run: agent_step::run_warm_wake,
    },
    Bench {
        name: "backup-load",
        about: "throughput of PostgreSQL under pgbench, with and without a backup of its volume every minute",
        run: backup_load::run,
    },
    Bench {
        name: "beside-parallel",
        about: "a project sweep with packages, data and outputs, compared with GNU parallel",
        run: beside_parallel::run,
    },
    Bench {
        name: "beside-xargs",
        about: "short, multithreaded and compiler tasks, compared with `xargs -P` at the same concurrency",
        run: beside_xargs::run,
    },
    Bench {
        name: "burst",
        about: "starting and removing many concurrent sandboxes on one node",
        run: burst::run,
    },
    Bench {
        name: "dashboard",
        about: "page times and sizes with 5,000 nodes and 100,000 tasks; CPU cost of 20 change streams",
        run: dashboard::run,
    },
    Bench {
        name: "deploy",
        about: "cold, unchanged and edited deploys, compared with `docker compose up --build`; memory for two layer sizes",
        run: deploy::run,
    },
    Bench {
        name: "e2b-start",
        about: "create plus a first command through the E2B SDK, compared with `docker run`; 100 forks compared with 100 empty sandboxes",
        run: e2b_start::run,
    },
    Bench {
        name: "exhaustion",
        about: "sandbox command latency, with and without a neighbour that exhausts its resources",
        run: exhaustion::run,
    },
    Bench {
        name: "failover",
        about: "write downtime and data loss when the leader is killed under load",
        run: failover::run,
    },
    Bench {
        name: "forks",
        about: "time, memory and disk space of 100 forks of an agent with 200 MiB of files, on three servers",
        run: forks::run,
    },
    Bench {
        name: "idle-footprint",
        about: "memory and CPU time of an idle single node",
        run: idle_footprint::run,
    },
    Bench {
        name: "image-layers",
        about: "first run of an image of six layers on a slow link, compared with the download alone",
        run: image_layers::run,
    },
    Bench {
        name: "image-start",
        about: "cold and warm start times for a registry image, compared with `docker run`",
        run: image_start::run,
    },
    Bench {
        name: "large-state",
        about: "memory, failover, lists and waking with a million agents and a million jobs, copied from real samples",
        run: large_state::run,
    },
    Bench {
        name: "microvm-start",
        about: "time to a microVM's first output, compared with bare QEMU and with a memory snapshot; memory per guest",
        run: microvm_start::run,
    },
    Bench {
        name: "model-calls",
        about: "what the meter adds to a model's first token, compared with LiteLLM's proxy; memory of 1,000 open streams",
        run: model_calls::run,
    },
    Bench {
        name: "pipeline",
        about: "200 tasks in three stages that pass files, cold and unchanged, compared with Snakemake",
        run: pipeline::run,
    },
    Bench {
        name: "placement",
        about: "placement decisions per second over simulated nodes",
        run: placement::run,
    },
    Bench {
        name: "pools",
        about: "time until a provider is asked for a machine; CPU cost of ten idle pools and ten idle clusters",
        run: pools::run,
    },
    Bench {
        name: "proxy",
        about: "published ports and routes compared with HAProxy; traffic between services compared with Docker's bridge",
        run: proxy::run,
    },
    Bench {
        name: "python-start",
        about: "`import pandas` in tasks whose environment has no bytecode, compared with a shell",
        run: python_start::run,
    },
    Bench {
        name: "python-upload",
        about: "first and second run of a one-line script in a pyenv venv on `prismd dev`, compared with the last release",
        run: python_upload::run,
    },
    Bench {
        name: "sandbox-start",
        about: "time from creating a sandbox to the first byte of its first command's output",
        run: sandbox_start::run,
    },
    Bench {
        name: "searches",
        about: "adaptive versus random search with equal epochs, on the digits example and three test functions",
        run: searches::run,
    },
    Bench {
        name: "slow-members",
        about: "latency of GET /cluster/resources and other queries with 5 of 50 workers unresponsive",
        run: slow_members::run,
    },
    Bench {
        name: "store-commit",
        about: "durable commits per second: 1, 64, 1,024 callers; 3 servers; etcd",
        run: store_commit::run,
    },
    Bench {
        name: "streams",
        about: "file copies and a forwarded port at 0 and 20 ms, compared with OpenSSH; cost of idle and stalled streams",
        run: streams::run,
    },
    Bench {
        name: "task-overhead",
        about: "overhead per no-op task from submission to result, without starting a process",
        run: task_overhead::run,
    },
    Bench {
        name: "task-throughput",
        about: "throughput of sandboxed and unsandboxed /bin/true tasks, compared with a bare loop",
        run: task_throughput::run,
    },
    Bench {
        name: "volume-backup",
        about: "backups and restores compared with restic; a move's downtime compared with rsync; freeze time and memory",
        run: volume_backup::run,
    },
    Bench {
        name: "worker-scale",
        about: "server cost of 100 to 5,000 idle workers; tasks/s with 1 to 64 workers",
        run: worker_scale::run,
    },
    Bench {
        name: "workload-burst",
        about: "time and memory per replica for 1,000 and 10,000 replicas; placement among 50 and 5,000 nodes",
        run: workload_burst::run,
    },
    Bench {
        name: "workload-growth",
        about: "the part of workload-burst that times 1,000 and 10,000 replicas; 1,000 compared with the last release",
        run: workload_burst::growth::run,
    },
    Bench {
        name: "workload-start",
        about: "time from applying a workload to running, compared with Nomad's raw_exec and `docker run -d`",
        run: workload_start::run,
    },
    Bench {
        name: "workload-wake",
        about: "time from a woken program listening to its first request, compared with the last release",
        run: workload_wake::run,
    },
];

fn main() -> ExitCode {
    // This binary is re-executed as the sandbox supervisor, which must be single-threaded. Check
    // for that before starting any thread or runtime.
    prism_sandbox::maybe_supervise();
    prism_server::maybe_service_process();
    match real_main() {
        Ok(code) => code,
        Err(e) => {
            eprintln!("prism-bench: {e:#}");
            ExitCode::FAILURE
        }
    }
}

fn real_main() -> Result<ExitCode> {
    let mut names = Vec::new();
    let mut scale = Scale::default();
    let mut allow_unoptimised = false;
    for arg in std::env::args().skip(1) {
        match arg.as_str() {
            "--quick" => scale.quick = true,
            "--allow-unoptimised" => allow_unoptimised = true,
            // JSON is the only output format.
            "--json" => {}
            "--list" => {
                for bench in BENCHES {
                    println!("{:<16} {}", bench.name, bench.about);
                }
                return Ok(ExitCode::SUCCESS);
            }
            "-h" | "--help" => {
                println!("{USAGE}");
                return Ok(ExitCode::SUCCESS);
            }
            flag if scale.set_size(flag).is_some() => {}
            flag if flag.starts_with('-') => return Ok(usage(&format!("no option {flag:?}"))),
            name => names.push(name.to_owned()),
        }
    }
    let [name] = names.as_slice() else {
        return Ok(usage("expected one name"));
    };
    let Some(bench) = BENCHES.iter().find(|b| b.name == name) else {
        let suggestion = nearest(name, BENCHES.iter().map(|b| b.name));
        let hint = suggestion.map_or_else(String::new, |n| format!("; did you mean {n:?}?"));
        return Ok(usage(&format!("no bench {name:?}{hint}")));
    };
    if scale.has_sizes() && name != "large-state" {
        return Ok(usage("only large-state takes sizes"));
    }
    let profiles = profile::BuildProfiles::detect(&servers::bin_dir()?);
    eprintln!("build profile: {profiles}");
    if !profiles.is_optimised() && !allow_unoptimised {
        return Ok(usage(NOT_OPTIMISED));
    }
    init_logging()?;
    let metrics = (bench.run)(scale).with_context(|| format!("{name} did not finish"))?;
    let host = host::describe();
    println!(
        "{}",
        json!({"name": bench.name, "metrics": metrics, "host": host, "profile": profiles.json()})
    );
    Ok(ExitCode::SUCCESS)
}

fn usage(message: &str) -> ExitCode {
    eprintln!("prism-bench: {message}\n{USAGE}");
    ExitCode::from(2)
}

/// Logs warnings from the components under test to standard error.
fn init_logging() -> Result<()> {
    let log = tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .with_max_level(tracing_subscriber::filter::LevelFilter::WARN);
    match log.try_init() {
        Ok(()) => Ok(()),
        Err(e) => bail!("logging cannot start: {e}"),
    }
}
