//! `apply`: translates a file of any kind to that kind's own command.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;
use prism_api::WorkType;
use prism_types::{Millis, parse_duration};

use super::apply_file::{self, FileKind};
use crate::cli::{Cli, Command};
use crate::exit::Failure;
use crate::impact::DataLossArgs;
use crate::kinds;

/// Create or update the work that a file defines.
#[derive(Args, Debug, Default)]
#[command(after_help = "\
Examples:
  prismctl apply web.yaml
  prismctl apply sweep.yaml --wait
  prismctl apply compose.yaml --detach

Waits until a workload, stack or sandbox is ready. A job, sweep, pipeline or
agent continues in the background. Each `apply` of a job or sweep submits a new
one.")]
pub struct WorkApplyArgs {
    /// Spec or Compose file, a directory with one, or - for standard input
    #[arg(required_unless_present = "file_flag")]
    file: Option<PathBuf>,
    /// Same as the FILE argument
    #[arg(
        short = 'f',
        long = "file",
        value_name = "FILE",
        conflicts_with = "file"
    )]
    file_flag: Option<PathBuf>,
    /// Wait for a job, sweep, pipeline or agent to finish; the exit code reports the outcome
    #[arg(short, long)]
    wait: bool,
    /// Return as soon as the server has accepted the file
    #[arg(short, long, conflicts_with_all = ["wait", "time_limit"])]
    detach: bool,
    /// Stop waiting for a workload, stack or agent after this time and exit with status 124
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    time_limit: Option<Millis>,
    /// Wait for a suitable node instead of failing if no current node can run the work
    #[arg(long)]
    queue: bool,
    #[command(flatten)]
    loss: DataLossArgs,
}

impl WorkApplyArgs {
    /// Returns the command for the file's kind.
    ///
    /// # Errors
    /// If the file is unreadable or of no known kind, or a flag does not apply to its kind.
    pub fn command(&self) -> Result<Command, Failure> {
        let path = self.file.as_ref().or(self.file_flag.as_ref());
        let (kind, file) = apply_file::find(path.expect("clap requires a file"))?;
        let cli = Cli::read(&self.command_line(kind, file)?);
        Ok(cli.map_err(|e| Failure::usage(e.to_string()))?.command)
    }

    fn command_line(
        &self,
        kind: FileKind,
        file: Option<PathBuf>,
    ) -> Result<Vec<OsString>, Failure> {
        use WorkType::{Agent, Job, Pipeline, Sandbox, Stack, Sweep, Workload};
        let (create, work): (&[&str], _) = match kind {
            FileKind::Work(kind) => (kinds::row(kind).create, Some(kind)),
            FileKind::AgentType => (&["agent", "deploy"], None),
            FileKind::Pool => (&["pool", "apply"], None),
        };
        let mut words = vec![OsString::from("prismctl")];
        let is_used = |word: &&&str| file.is_some() || **word != "--file";
        words.extend(create.iter().filter(is_used).map(OsString::from));
        words.extend(file.map(PathBuf::into_os_string));
        let waiting = match work {
            Some(Job | Pipeline) if self.wait => Some("--wait"),
            Some(Sweep | Agent) if !self.wait => Some("--detach"),
            Some(Workload | Stack) if self.detach => Some("--detach"),
            Some(Sandbox) if self.detach => Some("--no-wait"),
            _ => None,
        };
        words.extend(waiting.map(OsString::from));
        let is_service = matches!(work, Some(Workload | Stack));
        let limit = self.time_limit.map(|limit| format!("={}ms", limit.0));
        for (flag, value, applies) in [
            ("--time-limit", limit, is_service || work == Some(Agent)),
            (
                "--queue",
                self.queue.then(String::new),
                kind != FileKind::Pool,
            ),
            (
                "--accept-data-loss",
                self.loss.is_set().then(String::new),
                is_service,
            ),
        ] {
            match value {
                Some(value) if applies => words.push(format!("{flag}{value}").into()),
                Some(_) => {
                    let plural = match kind {
                        FileKind::Work(kind) => kind.plural(),
                        FileKind::AgentType => "agent types",
                        FileKind::Pool => "pools",
                    };
                    return Err(Failure::usage(format!("{flag} does not apply to {plural}")));
                }
                None => {}
            }
        }
        Ok(words)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_with_a_file_key_accepts_the_common_flags() {
        let has_key = |kind: &&WorkType| kinds::row(**kind).file_key.is_some();
        for kind in WorkType::ALL.iter().filter(has_key) {
            for (wait, detach) in [(false, false), (true, false), (false, true)] {
                let args = WorkApplyArgs {
                    wait,
                    detach,
                    queue: true,
                    ..WorkApplyArgs::default()
                };
                let words = args.command_line(FileKind::Work(*kind), Some("f.yaml".into()));
                let cli = Cli::read(&words.unwrap()).unwrap_or_else(|e| panic!("{kind}: {e}"));
                assert_eq!(cli.command.about().noun, kind.as_str());
            }
        }
    }

    #[test]
    fn a_time_limit_never_becomes_a_tasks_limit() {
        let args = WorkApplyArgs {
            time_limit: Some(Millis(1000)),
            ..WorkApplyArgs::default()
        };
        let job = FileKind::Work(WorkType::Job);
        assert!(args.command_line(job, Some("f.yaml".into())).is_err());
    }
}
