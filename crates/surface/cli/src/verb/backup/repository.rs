//! `backup --repository` and `restore --repository`.

use std::time::{Duration, SystemTime};

use prism_api::{ClusterDataReport, RepositoryRestoreBody, routes};
use prism_types::TimeMs;
use serde_json::json;

use super::{RestoreArgs, passphrase};
use crate::exit::{CliResult, Exit};
use crate::output::{CliOutput, Format, Table, human};
use crate::server::Server;

const COPY_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const PROGRESS: &str = "`prismctl volume operations` shows the progress";

pub(super) async fn backup(
    name: &str,
    detach: bool,
    server: &Server,
    out: &CliOutput,
) -> CliResult {
    out.note(&format!("backing up to {name}; {PROGRESS}"));
    let request = routes::ClusterRepositoryBackup
        .at(name)
        .query("detach", detach);
    let report = server
        .client()
        .call(request.extra_timeout(COPY_TIMEOUT))
        .await?;
    print_report(&report, "backed up", out)
}

pub(super) async fn restore(
    location: &str,
    args: &RestoreArgs,
    server: &Server,
    out: &CliOutput,
) -> CliResult {
    let body = json!(RepositoryRestoreBody {
        location: location.to_owned(),
        passphrase: passphrase(args.passphrase_file.as_deref())?.unwrap_or_default(),
        variables: None,
        backup: args.backup.clone(),
        nodes: args.nodes,
        drill: Some(args.drill),
    });
    out.note("reading the repository");
    let mut is_first = true;
    loop {
        let request = routes::ClusterRestore
            .query("repository", true)
            .bytes(body.to_string().into_bytes());
        let view = server
            .client()
            .call(request.extra_timeout(COPY_TIMEOUT))
            .await?;
        let report = view.report.unwrap_or_default();
        if view.restored {
            let exit = print_report(&report, "restored", out)?;
            if exit != Exit::Ok {
                out.note("the restore is incomplete; fix the causes, then repeat this command");
            }
            return Ok(exit);
        }
        print_warnings(&report, out);
        if std::mem::take(&mut is_first) {
            out.note(&format!(
                "restored the state; images and volumes are next, and {PROGRESS}"
            ));
            if let Some(count @ 2..) = args.nodes {
                out.note(&format!(
                    "waiting for {count} nodes; join the other machines now"
                ));
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn print_warnings(report: &ClusterDataReport, out: &CliOutput) {
    for warning in &report.warnings {
        out.note(&format!("warning: {warning}"));
    }
}

fn print_report(report: &ClusterDataReport, verb: &str, out: &CliOutput) -> CliResult {
    print_warnings(report, out);
    if out.format == Format::Table {
        let now = TimeMs(
            SystemTime::UNIX_EPOCH
                .elapsed()
                .unwrap_or_default()
                .as_millis() as u64,
        );
        for item in &report.items {
            let (name, time) = (&item.name, item.time.unwrap_or_default());
            out.print(&match &item.error {
                Some(why) => format!("not {verb}: {name}: {why}\n"),
                None => format!(
                    "{verb} {name} as of {} ({} old)\n",
                    human::timestamp(time),
                    human::duration(now.since(time))
                ),
            })?;
        }
    } else {
        out.doc(&json!(report), Table::fields)?;
    }
    Ok(match report.items.iter().any(|it| it.error.is_some()) {
        true => Exit::Failure,
        false => Exit::Ok,
    })
}
