//! `doctor` in a remote-only build, which has only its servers to check.

use super::{clusters, show};
use crate::exit::{CliResult, Exit};
use crate::output::{CliOutput, Format, Table};
use crate::settings::Globals;

/// Exits with status 1 unless some server is usable.
pub(super) async fn run(globals: &Globals, out: &CliOutput) -> CliResult {
    let mut host = super::host(None);
    host.retain(|(name, _)| *name != "memory");
    host.push(("build", "remote-only".to_owned()));
    let (contexts, file_error) = clusters::contexts(globals).await;
    if out.format == Format::Table {
        out.table(&show::host_table(&host))?;
        if !contexts.is_empty() {
            out.print("\n")?;
            out.table(&show::context_table(&contexts, &[]))?;
        }
        out.print(&show::format_warnings(&contexts, out.width()))?;
    } else {
        let mut document = show::document(&host, &[], &contexts);
        document["sandboxes"] = false.into();
        out.doc(&document, Table::fields)?;
    }
    if let Some(error) = file_error {
        out.note(&error);
    }
    if contexts.iter().any(|context| context.is_healthy) {
        return Ok(Exit::Ok);
    }
    out.note("no server is usable; add one with `prismctl context add`");
    Ok(Exit::Failure)
}
