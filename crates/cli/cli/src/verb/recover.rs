//! `server recover`: recover from a loss of quorum. Works offline on the data directory of a stopped server.

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use clap::Args;
use prism_local_runs::LocalError;
use prism_local_runs::backend;
use prism_state_file::RecoverySurvey;
use prism_types::TimeMs;

use crate::exit::{CliResult, Exit, Failure};
use crate::output::{CliOutput, human};

/// Recover a cluster from one surviving server after a permanent loss of quorum; works offline.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl server recover --data-dir /var/lib/prism/server
  prismctl server recover --data-dir /var/lib/prism/server --yes

Use this when a majority of servers is permanently lost. The server that owns
the data directory becomes the cluster's only server. Stop prismd on all servers
first. Without --yes, the command only shows what would be kept and lost.
`prismd server recover` is equivalent.")]
pub struct RecoverArgs {
    /// Data directory of the surviving server, which must be stopped
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Perform the recovery instead of previewing it
    #[arg(long)]
    yes: bool,
}

/// Performs the recovery with `--yes`, and otherwise previews it.
///
/// # Errors
/// Fails if the data directory is unusable or the output cannot be written.
pub async fn run(args: &RecoverArgs, out: &CliOutput) -> CliResult {
    recover(&args.data_dir, args.yes, out).await
}

/// Like [`run`], with plain arguments so that `prismd` can call it.
///
/// # Errors
/// See [`run`].
pub async fn recover(data: &Path, yes: bool, out: &CliOutput) -> CliResult {
    let survivor = backend::require()?
        .begin_recovery(data)
        .await
        .map_err(failure)?;
    let survey = survivor.survey().clone();
    let printed = out.print(&format_survey(&survey, SystemTime::now()));
    if !yes || printed.is_err() {
        survivor.cancel().await;
        printed?;
        out.note("nothing was changed; add --yes to perform the recovery");
        return Ok(Exit::Usage);
    }
    survivor.recover().await.map_err(failure)?;
    out.note(&format!(
        "server {} is now the cluster's only server; start it as before\n  \
         then add servers with empty data directories: prismctl server join-token --role server",
        survey.name
    ));
    Ok(Exit::Ok)
}

fn failure(e: LocalError) -> Failure {
    Failure::from(e).state("nothing was changed")
}

/// Formats the time and age of the last write, if known.
fn written_at(at: Option<SystemTime>, now: SystemTime) -> String {
    let ms = |t: SystemTime| {
        let since = t.duration_since(UNIX_EPOCH).unwrap_or_default();
        TimeMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    };
    at.map_or_else(String::new, |at| {
        let (at, now) = (ms(at), ms(now));
        let now = now.max(at.after(prism_types::Millis(1_000)));
        format!(
            ", written {} ({} ago)",
            human::timestamp(at),
            human::age(at, now)
        )
    })
}

fn format_survey(s: &RecoverySurvey, now: SystemTime) -> String {
    let plural = |n: usize, noun| human::plural(n as u64, noun);
    let mut text = format!(
        "server {} (number {}) of cluster {}\n",
        s.name, s.number, s.cluster
    );
    let mut line = |name: &str, value: String| {
        // Writing to a string does not fail.
        let _ = writeln!(text, "  {name:<13} {value}");
    };
    line("directory", s.data_dir.display().to_string());
    if !s.voter {
        let value = "no: this server was still catching up and may lack data; prefer another";
        line("votes", value.to_owned());
    }
    line(
        "last entry",
        format!(
            "{} of term {}{}",
            s.last_index,
            s.term,
            written_at(s.written, now)
        ),
    );
    line(
        "committed",
        format!("at least up to {}; later entries are kept too", s.committed),
    );
    line(
        "keeps",
        format!(
            "{}, {} of them unfinished; active sandboxes: {}",
            plural(s.jobs, "job"),
            s.active_jobs,
            s.sandboxes
        ),
    );
    line(
        "loses",
        "any writes that other servers acknowledged after this server's last entry".to_owned(),
    );
    for other in &s.others {
        let name = other.name.as_ref().map_or("(no name)", |n| n.as_str());
        let learner_suffix = if other.voter { "" } else { ", learning" };
        line(
            "leaves behind",
            format!(
                "{name} (number {}, at {}{learner_suffix})",
                other.number, other.address
            ),
        );
    }
    text.push_str(
        "Keep the other servers stopped: a majority of them could form a separate cluster. One that reconnects\n\
         to this server exits with an error, and must rejoin with a new data directory and token.\n",
    );
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use prism_state_file::DroppedServer;
    use std::time::Duration;

    #[test]
    fn the_preview_shows_what_is_kept_and_left_behind() {
        let id = prism_types::Id::new(1_700_000_000_000, 7);
        let text = format_survey(
            &RecoverySurvey {
                data_dir: "/data".into(),
                cluster: prism_pki::ClusterId(id).to_string(),
                name: "s3".parse().unwrap(),
                number: 3,
                voter: true,
                last_index: 120,
                term: 4,
                committed: 118,
                written: Some(UNIX_EPOCH + Duration::from_secs(1_700_000_000)),
                jobs: 2,
                active_jobs: 1,
                sandboxes: 1,
                others: vec![DroppedServer {
                    number: 1,
                    name: Some("s1".parse().unwrap()),
                    address: "10.0.0.1:4200".to_owned(),
                    voter: true,
                }],
            },
            UNIX_EPOCH + Duration::from_secs(1_700_000_060),
        );
        for expected in [
            "server s3 (number 3) of cluster",
            "last entry    120 of term 4, written 2023-11-14 22:13:20Z",
            "committed     at least up to 118",
            "keeps         2 jobs, 1 of them unfinished; active sandboxes: 1",
            "leaves behind s1 (number 1, at 10.0.0.1:4200)",
        ] {
            assert!(text.contains(expected), "{expected}: {text}");
        }
        assert!(!text.contains("votes"), "{text}");
    }
}
