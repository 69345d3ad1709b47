//! `doctor`: probe which features this machine supports. Needs no server.

mod apparmor;
mod clusters;
mod findings;
mod guests;
mod network;
mod python_sdk;
mod remote_only;
mod service;
mod show;

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use clap::Args;
use prism_local_runs::backend::{self, LocalBackend};
use prism_runtime::{Capability, DISK_SANDBOX_CAPABILITY};

use crate::dirs;
use crate::exit::{CliResult, Exit, Failure};
use crate::output::{CliOutput, Format, Table, human};
use crate::settings::Globals;
pub use clusters::local_failed_checks;
use clusters::{contexts, daemon_only_failures, held_work, lost_session};
use show::{capability_table, context_table, document, failure_details, host_table, summary_line};

/// Check this machine's setup and report missing features.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl doctor
  prismctl doctor -o json

Each feature is tested directly, not inferred from version numbers. Exits with
status 1 if a feature that sandboxes require is missing. Checks that fail for
one cause are shown as one finding. JSON lists every check, and links such
checks with `same_cause_as`.

The checks for virtual machines use PRISM_ALLOW_EMULATION, PRISM_LIBVIRT_URI,
PRISM_MICROVM_KERNEL and PRISM_MICROVM_MODULES. For a running node, see
`prismctl node get`.")]
pub struct DoctorArgs {}

/// Data directory of this account's server.
fn server_data_dir() -> Option<PathBuf> {
    dirs::custom_data_dir().or_else(|| dirs::server_base(false).ok())
}

/// Checks whether sandboxes can store files in `dir`. Also reports a probe that failed before
/// reaching that check, as on a full disk.
fn probe_disk(local: &dyn LocalBackend, dir: &Path) -> Option<Capability> {
    let all = local.probe_sandboxes(dir);
    let check = all
        .iter()
        .find(|c| c.name == DISK_SANDBOX_CAPABILITY)
        .cloned();
    check.or_else(|| {
        let failed = all
            .into_iter()
            .find(|c| c.name == "supervisor" && !c.works)?;
        Some(Capability {
            name: DISK_SANDBOX_CAPABILITY.to_owned(),
            lost: format!(
                "{}; a server needs a writable data directory to run work",
                failed.found
            ),
            ..failed
        })
    })
}

/// Probes the capabilities with data in `dir`. Repeats the disk check for the server's data
/// directory if that is on another device.
fn probe_capabilities(local: &dyn LocalBackend, dir: &Path) -> Vec<Capability> {
    let mut all = local.probe_sandboxes(dir);
    if let Some((why, first)) = dirs::dangling_link(dir).zip(all.first_mut()) {
        first.found = why;
    }
    let server = &server_data_dir().unwrap_or_else(|| dir.to_owned());
    let device = |path: &Path| {
        let probed = path.ancestors().find_map(|p| std::fs::metadata(p).ok());
        probed.map(|meta| meta.dev())
    };
    if dirs::is_writable(server) && device(server) != device(dir) {
        // Do not create the directory: the server does that, with private permissions.
        let nearest = server
            .ancestors()
            .find(|dir| dir.exists())
            .unwrap_or(server);
        let probed = probe_disk(local, nearest);
        let at = all.iter().position(|c| c.name == DISK_SANDBOX_CAPABILITY);
        match (probed, at) {
            (Some(probed), Some(at)) if probed.works && !all[at].works => {
                all[at].name = "run-on-disk".to_owned();
                all[at].lost = "local runs cannot use sandboxes with `resources.disk`; set XDG_STATE_HOME to another directory for `prismctl run` only".to_owned();
                all.insert(at, probed);
            }
            (Some(probed), Some(at)) => all[at] = probed,
            (probed, _) => all.extend(probed),
        }
    }
    for check in all
        .iter_mut()
        .filter(|c| c.name == DISK_SANDBOX_CAPABILITY && !c.works)
    {
        check.lost += &format!("; this account's data directory is {}", server.display());
    }
    all
}

/// Runs the checks and prints the results. A missing required feature gives exit code 1, not an error.
///
/// # Errors
/// Fails if the output cannot be written.
pub async fn run(_: &DoctorArgs, globals: &Globals, out: &CliOutput) -> CliResult {
    let Some(local) = backend::get() else {
        return remote_only::run(globals, out).await;
    };
    // Wait for a server that is still starting. Context errors are reported below.
    let _ = crate::server_startup::target(globals);
    let host = host(local.memory());
    // Probe the data directory of `run`, because capabilities depend on the file system.
    let dir = dirs::state().unwrap_or_else(std::env::temp_dir);
    let probe = move || {
        (
            [
                probe_capabilities(local, &dir),
                network::checks(),
                service::failed_checks(),
            ]
            .concat(),
            guests::checks(local),
        )
    };
    let (mut capabilities, virtualization) = prism_spawn::blocking(probe)
        .await
        .map_err(|e| Failure::internal(format!("checking this machine failed: {e}")))?;
    let (contexts, file_error) = contexts(globals).await;
    capabilities.extend(daemon_only_failures(&capabilities, &contexts));
    capabilities.extend(lost_session().into_iter().chain(held_work()));
    let missing = capabilities.iter().any(|c| c.required && !c.works);
    let profile = missing.then(apparmor::required_profile).flatten();
    if out.format == Format::Table {
        out.table(&host_table(&host))?;
        out.print("\n")?;
        out.table(&capability_table(&capabilities))?;
        out.print(&failure_details(&capabilities, out.width()))?;
        if let Some(profile) = &profile {
            out.print(&profile.instructions())?;
        }
        out.print("\n")?;
        out.table(&guests::table(&virtualization))?;
        out.print(&guests::problems(&virtualization, out.width()))?;
        if !contexts.is_empty() {
            out.print("\n")?;
            out.table(&context_table(&contexts, &capabilities))?;
        }
        out.print(&show::format_warnings(&contexts, out.width()))?;
        out.print(&format!("\n{}\n", summary_line(&capabilities)))?;
    } else {
        let mut document = document(&host, &capabilities, &contexts);
        document["virtualization"] = serde_json::json!(virtualization);
        if let Some(profile) = &profile {
            document["apparmor_profile"] = serde_json::json!(profile.text);
        }
        out.doc(&document, Table::fields)?;
    }
    if local.server_ends_at_logout() {
        out.note("this account's server and its work stop at the last logout; to keep them running: sudo loginctl enable-linger $(id -un)");
    }
    if dirs::state().is_some_and(|state| dirs::is_temporary(&state)) {
        out.note(&dirs::why_temporary());
    }
    let others = file_error.into_iter().chain(python_sdk::problem());
    for note in crate::ulimits::describe().into_iter().chain(others) {
        out.note(&note);
    }
    Ok(if missing { Exit::Failure } else { Exit::Ok })
}

/// Describes this machine as name/value pairs.
fn host(memory: Option<u64>) -> Vec<(&'static str, String)> {
    let uname = rustix::system::uname();
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let release = read("/etc/os-release");
    let os = release
        .lines()
        .find_map(|l| l.strip_prefix("PRETTY_NAME="))
        .map_or_else(
            || uname.sysname().to_string_lossy().into_owned(),
            |n| n.trim_matches('"').to_owned(),
        );
    let memory = memory.map_or_else(|| "not available".to_owned(), human::size);
    let uid = rustix::process::getuid().as_raw();
    let user = if uid == 0 {
        "root".to_owned()
    } else {
        format!("uid {uid}, not root")
    };
    let cpus = std::thread::available_parallelism().map_or(0, usize::from);
    vec![
        ("system", os),
        ("kernel", uname.release().to_string_lossy().into_owned()),
        ("machine", uname.machine().to_string_lossy().into_owned()),
        ("processors", cpus.to_string()),
        ("memory", memory),
        ("user", user),
        ("prismctl", env!("CARGO_PKG_VERSION").to_owned()),
    ]
}
