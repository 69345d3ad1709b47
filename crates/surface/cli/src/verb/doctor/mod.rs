//! `doctor`: probe which features this machine supports. Needs no server.

mod clusters;
mod guests;
mod network;
mod service;
mod show;

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use clap::Args;
use prism_runtime::{Capability, ON_DISK};

use crate::dirs;
use crate::exit::{CliResult, Exit, Failure};
use crate::output::{CliOutput, Format, Table, human};
use crate::settings::Globals;
pub use clusters::lacks_here;
use clusters::{contexts, lost_session, only_of_servers};
use show::{capability_table, context_table, document, host_table, losses, verdict};

/// Check this machine's setup and report missing features.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl doctor
  prismctl doctor -o json

Each feature is tested directly, not inferred from version numbers. Exits with
status 1 if a feature that sandboxes require is missing.

The checks for virtual machines use PRISM_ALLOW_EMULATION, PRISM_LIBVIRT_URI,
PRISM_MICROVM_KERNEL and PRISM_MICROVM_MODULES. For a running node, see
`prismctl node get`.")]
pub struct DoctorArgs {}

/// Where this account's server keeps its data.
fn server_data() -> Option<PathBuf> {
    dirs::named_data().or_else(|| dirs::of_servers(false).ok())
}

/// Whether sandboxes can have their files in a directory; also where the look failed before it came to that, as on a full disk.
fn on_disk(dir: &Path) -> Option<Capability> {
    let all = prism_sandbox::probe(dir);
    let own = all.iter().find(|c| c.name == ON_DISK).cloned();
    own.or_else(|| {
        let failed = all
            .into_iter()
            .find(|c| c.name == "supervisor" && !c.works)?;
        Some(Capability {
            name: ON_DISK.to_owned(),
            lost: format!(
                "{}; a server needs a writable data directory to run work",
                failed.found
            ),
            ..failed
        })
    })
}

/// What works with data in a directory, and on disk also where a server has it.
fn look(dir: &Path) -> Vec<Capability> {
    let mut all = prism_sandbox::probe(dir);
    if let Some((why, first)) = dirs::dead_link(dir).zip(all.first_mut()) {
        first.found = why;
    }
    let server = &server_data().unwrap_or_else(|| dir.to_owned());
    let device = |path: &Path| {
        let there = path.ancestors().find_map(|p| std::fs::metadata(p).ok());
        there.map(|meta| meta.dev())
    };
    if dirs::is_writable(server) && device(server) != device(dir) {
        // Making it is left to the server, which closes it to others.
        let nearest = server
            .ancestors()
            .find(|dir| dir.exists())
            .unwrap_or(server);
        let there = on_disk(nearest);
        let at = all.iter().position(|c| c.name == ON_DISK);
        match (there, at) {
            (Some(there), Some(at)) if there.works && !all[at].works => {
                all[at].name = "run-on-disk".to_owned();
                all[at].lost = "local runs cannot use sandboxes with `resources.disk`; set XDG_STATE_HOME to another directory for `prismctl run` only".to_owned();
                all.insert(at, there);
            }
            (Some(there), Some(at)) => all[at] = there,
            (there, _) => all.extend(there),
        }
    }
    for check in all.iter_mut().filter(|c| c.name == ON_DISK && !c.works) {
        check.lost += &format!("; this account's data directory is {}", server.display());
    }
    all
}

/// Looks and reports.
///
/// # Errors
/// When the output cannot be written. What is missing on the machine is no error but the exit code 1.
pub async fn run(_: &DoctorArgs, globals: &Globals, out: &CliOutput) -> CliResult {
    // A server that is about to be ready is no trouble. What is wrong with the contexts is told below.
    let _waited = crate::server_startup::target(globals);
    let host = host();
    // Where `run` keeps its data: what works depends on the file system.
    let dir = dirs::state().unwrap_or_else(std::env::temp_dir);
    let looked = move || {
        (
            [look(&dir), network::checks(), service::troubles()].concat(),
            guests::checks(),
        )
    };
    let (mut capabilities, virtualization) = prism_spawn::blocking(looked)
        .await
        .map_err(|e| Failure::defect(format!("checking this machine failed: {e}")))?;
    let (contexts, file_trouble) = contexts(globals).await;
    capabilities.extend(only_of_servers(&capabilities, &contexts));
    capabilities.extend(lost_session());
    let missing = capabilities.iter().any(|c| c.required && !c.works);
    if out.format == Format::Table {
        out.table(&host_table(&host))?;
        out.print("\n")?;
        out.table(&capability_table(&capabilities))?;
        out.print(&losses(&capabilities, out.width()))?;
        out.print("\n")?;
        out.table(&guests::table(&virtualization))?;
        out.print(&guests::problems(&virtualization, out.width()))?;
        if !contexts.is_empty() {
            out.print("\n")?;
            out.table(&context_table(&contexts))?;
        }
        out.print(&show::cautions(&contexts, out.width()))?;
        out.print(&format!("\n{}\n", verdict(&capabilities)))?;
    } else {
        let mut document = document(&host, &capabilities, &contexts);
        document["virtualization"] = serde_json::json!(virtualization);
        out.doc(&document, Table::fields)?;
    }
    if prism_sandbox::own_server_ends_at_logout() {
        out.note("this account's server and its work stop at the last logout; to keep them running: sudo loginctl enable-linger $(id -un)");
    }
    if dirs::state().is_some_and(|state| dirs::is_temporary(&state)) {
        out.note(&dirs::why_temporary());
    }
    for note in crate::ulimits::told().into_iter().chain(file_trouble) {
        out.note(&note);
    }
    Ok(if missing { Exit::Failure } else { Exit::Ok })
}

/// Facts of this machine, by name.
fn host() -> Vec<(&'static str, String)> {
    let uname = rustix::system::uname();
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let release = read("/etc/os-release");
    let os = release
        .lines()
        .find_map(|l| l.strip_prefix("PRETTY_NAME="))
        .map_or_else(|| "Linux".to_owned(), |n| n.trim_matches('"').to_owned());
    let memory = prism_daemon::memory();
    let memory = memory.map_or_else(|| "not available".to_owned(), |(_, all)| human::size(all));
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
