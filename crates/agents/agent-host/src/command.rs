//! Runs commands as steps. A record on disk precedes each start, so that the next daemon waits for
//! the command instead of starting it again. Records need no sync, because a reboot ends the run.

use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use prism_agents::Digest;
use prism_api::agent::{
    AgentCall, CommandAction, CommandResult, FinishBody, FinishError, Json, StepCall, StepState,
    StepView,
};
use prism_protocol::HostCall;
use prism_types::{Reason, Rejection};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::run::{HostedRun, interrupted};
use crate::{CommandOutput, SandboxCommand};

/// Bytes of each output stream that a result keeps.
const OUTPUT_MAX: usize = 256 << 10;

/// A command that dies with its sandbox, or cannot start in a dead one, has no result, but its end
/// can be reported first. This is the time that the sandbox's exit gets to arrive.
const EXIT_REPORT_DELAY: Duration = Duration::from_secs(1);

/// Receives the step once the command's outcome is recorded.
pub(crate) type CommandWatch = watch::Receiver<Option<Result<StepView, Rejection>>>;

#[derive(Serialize, Deserialize)]
struct CommandRecord {
    step: String,
    attempt: u32,
    effect_key: String,
}

impl CommandRecord {
    fn id(&self) -> String {
        let key = Digest::of(self.effect_key.as_bytes()).short();
        format!("step-{key:016x}-{}", self.attempt)
    }
}

impl HostedRun {
    pub async fn command_step(
        self: &Arc<Self>,
        mut step: Box<StepCall>,
    ) -> Result<StepView, Rejection> {
        step.writes.get_or_insert(true);
        // With one token, every request for the step attaches to the same command.
        step.token = Some("command".to_owned());
        let wait = step.wait;
        let (view, command) = self.begin_local(step).await?;
        let Some(mut command) = command else {
            return Ok(view);
        };
        if !wait {
            // RUNNING would ask the program to run the step.
            return Ok(StepView {
                state: StepState::Waiting,
                ..view
            });
        }
        drop(command.wait_for(Option::is_some).await);
        command.borrow().clone().ok_or_else(interrupted)?
    }

    pub fn refuse_command(&self, name: &str) -> Result<(), Rejection> {
        let activity = self.activity.borrow();
        if activity
            .steps
            .get(name)
            .is_none_or(|step| step.command.is_none())
        {
            return Ok(());
        }
        let message = format!("step {name:?} is a command, which Prism finishes; use `wait`");
        Err(Rejection::new(Reason::WrongState, message))
    }

    pub fn start_command(self: &Arc<Self>, step: &StepView, action: CommandAction) -> CommandWatch {
        let record = CommandRecord {
            step: step.name.clone(),
            attempt: step.attempt,
            effect_key: step.effect_key.clone(),
        };
        let mut env = action.env.unwrap_or_default();
        env.insert("PRISM_EFFECT_KEY".to_owned(), step.effect_key.clone());
        let mut argv = action.argv;
        if action.socket == Some(false) {
            argv.insert(0, prism_types::agent::WITHOUT_SOCKET.to_owned());
            env.insert("PRISM_AGENT_SOCKET".to_owned(), String::new());
        }
        let command = SandboxCommand {
            id: record.id(),
            argv,
            env: env.into_iter().collect(),
            cwd: action.cwd,
            timeout: action.timeout.map(|span| span.0),
        };
        self.spawn_command(record, Some(command))
    }

    /// Waits for the commands that an earlier daemon started. The open steps must be loaded.
    pub async fn adopt_commands(self: &Arc<Self>) {
        for record in self.read_command_records() {
            let (name, id) = (record.step.clone(), record.id());
            if !self.update_step(&name, |step| {
                step.command = Some(self.spawn_command(record, None))
            }) {
                _ = fs::remove_file(self.command_dir.join(&id));
                self.config.sandbox.release_command(id).await;
            }
        }
    }

    /// Skips partial records, whose commands never started.
    fn read_command_records(&self) -> Vec<CommandRecord> {
        let entries = fs::read_dir(&self.command_dir)
            .into_iter()
            .flatten()
            .flatten();
        entries
            .filter_map(|entry| serde_json::from_slice(&fs::read(entry.path()).ok()?).ok())
            .collect()
    }

    fn spawn_command(
        self: &Arc<Self>,
        record: CommandRecord,
        command: Option<SandboxCommand>,
    ) -> CommandWatch {
        let (run, (sender, receiver)) = (self.clone(), watch::channel(None));
        prism_spawn::task(self.released.clone().run_until_cancelled_owned(async move {
            let Some(output) = run
                .exited
                .run_until_cancelled(run.execute(&record, command))
                .await
            else {
                return;
            };
            run.update_step(&record.step, |step| step.stop.done.cancel());
            let recorded = run.record_outcome(&record, output).await;
            match &recorded {
                Ok(_) => _ = fs::remove_file(run.command_dir.join(record.id())),
                Err(error) => run.park_after_failed_save(error.clone()).await,
            }
            sender.send_replace(Some(recorded));
            run.config.sandbox.release_command(record.id()).await;
        }));
        receiver
    }

    async fn execute(
        self: &Arc<Self>,
        record: &CommandRecord,
        command: Option<SandboxCommand>,
    ) -> Result<CommandOutput, Rejection> {
        let sandbox = &self.config.sandbox;
        let output = async {
            if let Some(command) = command {
                self.watch_files(&record.step).await;
                self.write_command_record(record).map_err(|error| {
                    Rejection::new(
                        Reason::StartFailed,
                        format!("cannot record the command's start: {error}"),
                    )
                })?;
                sandbox.start_command(command).await?;
            }
            self.supervise_command(
                &record.step,
                record.id(),
                OUTPUT_MAX + self.mask().longest(),
            )
            .await
        };
        let output = output.await;
        if let Err(error) = &output
            && !matches!(error.reason, Reason::Timeout | Reason::StepCancelled)
        {
            tokio::time::sleep(EXIT_REPORT_DELAY).await;
            if error.reason == Reason::StartFailed {
                return Err(error.clone());
            }
            let (step, mut message) = (record.step.clone(), error.message.clone());
            self.mask().text(&mut message);
            self.notify(HostCall::Interrupted { step, message }).await;
            // The step stays open here until the run ends, so that its partial writes are not saved.
            return std::future::pending().await;
        }
        output
    }

    /// Fails if the record exists, so that even an unreadable record prevents a second start.
    fn write_command_record(&self, record: &CommandRecord) -> io::Result<()> {
        fs::create_dir_all(&self.command_dir)?;
        let mut file = fs::File::create_new(self.command_dir.join(record.id()))?;
        io::Write::write_all(&mut file, Json::of(record).as_str().as_bytes())
    }

    async fn record_outcome(
        self: &Arc<Self>,
        record: &CommandRecord,
        output: Result<CommandOutput, Rejection>,
    ) -> Result<StepView, Rejection> {
        let error = output.as_ref().err().map(|error| FinishError {
            kind: None,
            message: error.message.clone(),
            retry: Some(false),
            timed_out: (error.reason == Reason::Timeout).then_some(true),
            retry_after: None,
        });
        let result = output.ok().map(|output| {
            Json::of(&CommandResult {
                exit_code: output.exit_code,
                timed_out: output.timed_out,
                truncated: output.truncated
                    || output.stdout.len().max(output.stderr.len()) > OUTPUT_MAX,
                stdout: self.mask().unmasked_tail(output.stdout, OUTPUT_MAX),
                stderr: self.mask().unmasked_tail(output.stderr, OUTPUT_MAX),
            })
        });
        let finish = FinishBody {
            name: record.step.clone(),
            attempt: Some(record.attempt),
            effect_key: Some(record.effect_key.clone()),
            result,
            error,
            usage: None,
            set: None,
            send: None,
            outside_work: None,
        };
        let mut call = AgentCall::Finish(Box::new(finish));
        self.adapt_to_servers(&mut call).await?;
        let AgentCall::Finish(finish) = call else {
            unreachable!("masking keeps the kind of a call");
        };
        self.finish_local(finish, HostCall::Program).await
    }
}
