//! Runs the subcommands of each subject, and waits for the work that they cancelled.

use std::cell::Cell;
use std::time::Duration;

use super::plan::{self, Flag, Step, Verb};
use super::session::{Session, Task, Tasks, found};
use super::subject::{Activity, Subject, SubjectKind};
use crate::bulk;
use crate::cli::Cli;
use crate::exit::{CliResult, Exit, Failure};
use crate::output::{CliOutput, Format};
use crate::verb::workload::wait::{STALL_LIMIT, TimeLimit};

const END_POLL: Duration = Duration::from_millis(200);

impl Session<'_> {
    pub(super) async fn run(&self, tasks: &Tasks<'_>) -> CliResult {
        let exit = Cell::new(Exit::Ok);
        let run_one = async |name: &str| {
            let task = tasks.iter().find(|it| it.0 == name);
            let task = task.expect("the names are those of the tasks").1.as_ref();
            if exit.get() == Exit::Ok {
                exit.set(self.run_task(task.map_err(Failure::clone)?).await?);
            }
            Ok(())
        };
        let names = Vec::from_iter(tasks.iter().map(|it| it.0.to_owned()));
        let wording = (self.request.verb.participle(), "prismctl ls");
        let all = bulk::for_each_name(&names, wording, self.out, run_one);
        // An app has any number of workloads, so their documents always form a list.
        let has_app = found(tasks).any(|it| it.subject.kind == SubjectKind::App);
        match has_app && matches!(self.request.verb, Verb::Stop | Verb::Start | Verb::Restart) {
            true => self.out.merge_documents(all).await?,
            false => all.await?,
        }
        Ok(exit.get())
    }

    /// Whether the command cancels the whole subject.
    pub(super) fn cancels(&self, subject: &Subject) -> bool {
        self.request.verb == Verb::Stop
            && subject.activity != Activity::Unknown
            && plan::cancellation_notice(subject).is_some()
    }

    async fn run_task(&self, Task { subject, steps }: &Task) -> CliResult {
        let label = subject.label();
        if steps.is_empty() {
            self.out
                .note(&format!("{label} is already {}", subject.status));
        } else if self.cancels(subject) && !self.request.has(Flag::Detach) {
            self.run_steps(subject, steps, &self.out.without_documents())
                .await?;
            let ended = self.await_end(subject).await;
            let status = ended.map_err(Failure::after_change)?;
            self.out.note(&format!("{label} is {status}"));
        } else {
            return self.run_steps(subject, steps, self.out).await;
        }
        match self.out.format {
            Format::Table => Ok(Exit::Ok),
            _ => {
                self.run_steps(subject, &plan::steps(Verb::Get, subject)?, self.out)
                    .await
            }
        }
    }

    /// Waits until cancelled work has stopped, so that `start` or `rm` can follow. Returns its status.
    async fn await_end(&self, subject: &Subject) -> Result<String, Failure> {
        let limit = TimeLimit::start(self.request.time_limit.or(self.globals.explicit_timeout()));
        let state = format!("{} is cancelled, but has not stopped yet", subject.label());
        let id = subject.id.as_deref().unwrap_or(&subject.name);
        loop {
            let found = self.candidates(Some(subject.kind), id).await?.found.pop();
            let Some(current) = found else {
                return Ok("removed".to_owned());
            };
            // Nothing drives an interrupted local run to its end.
            if current.activity == Activity::Finished
                || current.is_local && current.activity == Activity::Paused
            {
                return Ok(current.status);
            }
            limit
                .run(STALL_LIMIT, &state, tokio::time::sleep(END_POLL))
                .await?;
        }
    }

    async fn run_steps(&self, subject: &Subject, steps: &[Step], out: &CliOutput) -> CliResult {
        for (index, step) in steps.iter().enumerate() {
            let result = self.run_step(subject, step, out).await;
            match result.map_err(|e| if index > 0 { e.after_change() } else { e })? {
                Exit::Ok => {}
                exit => return Ok(exit),
            }
        }
        Ok(Exit::Ok)
    }

    async fn run_step(&self, subject: &Subject, step: &Step, out: &CliOutput) -> CliResult {
        let cli = Cli::read(&step.command_line(&self.request.flags));
        let mut command = cli.map_err(|e| Failure::usage(e.to_string()))?.command;
        crate::pass_timeout(&mut command, self.globals, out);
        let Some(server) = self.server.as_ref().filter(|_| !subject.is_local) else {
            return Box::pin(crate::on_local_runs(command, out)).await;
        };
        let context = command.about();
        let result = Box::pin(crate::execute(command, server, out)).await;
        result.map_err(|e| server.add_hint(e, &context))
    }
}
