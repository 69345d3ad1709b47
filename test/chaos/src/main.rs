//! `prism-chaos`: performs one run as root in its own network namespace. Prints a line per fault and a final JSON object. Exits
//! with 0 if the run passed with enough coverage, 1 if it did not, and 2 if it could not run.

#![forbid(unsafe_code)]

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use anyhow::{Context, Result, ensure};
use prism_chaos::{FaultPlan, StoreBackend, run};
use prism_e2e::chaos::SoakOptions;

/// Environment variable set for the process inside the network namespace.
const IN_NAMESPACE_VAR: &str = "PRISM_CHAOS_INSIDE";

fn main() -> ExitCode {
    match enter_namespace()
        .and_then(|()| parse_args())
        .and_then(|(options, backend, plan)| run(&options, backend, &plan))
    {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(e) => {
            eprintln!("chaos: {e:#}");
            ExitCode::from(2)
        }
    }
}

/// Re-executes this program in a new network namespace, unless it is already in one.
fn enter_namespace() -> Result<()> {
    if std::env::var_os(IN_NAMESPACE_VAR).is_some() {
        return Ok(());
    }
    // Report invalid arguments first.
    parse_args()?;
    ensure!(
        rustix::process::geteuid().is_root(),
        "it makes network namespaces and small disks, which root may: run it as root"
    );
    let executable = std::env::current_exe().context("where this program is")?;
    let error = Command::new("unshare")
        .arg("--net")
        .arg(executable)
        .args(std::env::args_os().skip(1))
        .env(IN_NAMESPACE_VAR, "1")
        .exec();
    Err(error).context("starting unshare")
}

/// Parses the run options, `--store` and `--faults`. A run lasts ten minutes by default, and continues until
/// each kind of fault has been injected.
fn parse_args() -> Result<(SoakOptions, StoreBackend, FaultPlan)> {
    let (mut store, mut faults, mut rest) = (None, None, Vec::new());
    let mut args = std::env::args().skip(1);
    while let Some(arg) = args.next() {
        let (name, value) = arg.split_once('=').unzip();
        let option = match name.unwrap_or(&arg) {
            "--store" => &mut store,
            "--faults" => &mut faults,
            _ => {
                rest.push(arg);
                continue;
            }
        };
        let value = value.map(str::to_owned).or_else(|| args.next());
        *option = Some(value.unwrap_or_default());
    }
    let store = store.as_deref().unwrap_or("raft");
    let backend = StoreBackend::from_name(store)
        .with_context(|| format!("--store: expected raft or etcd, found {store:?}"))?;
    let options = SoakOptions::parse(rest, 10)?;
    let plan = match faults {
        Some(names) => FaultPlan::select(backend, &names)?,
        None => FaultPlan::new(backend, options.minutes),
    };
    Ok((options, backend, plan))
}
