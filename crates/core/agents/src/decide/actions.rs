//! Performs the steps that Prism completes itself.

use prism_types::{AgentId, JobId, Millis, Reason};
use serde_json::{Value, json};

use super::{Draft, Result, reject};
use crate::name::check_text;
use crate::{
    AgentChange, AgentName, AgentReason, BeginStep, RecordKey, StepAction, StepRecord, StepResult,
    StepWait, Usage,
};

impl Draft<'_> {
    /// Errors that depend on other agents are recorded, so that a replay takes the same path. An
    /// action must return these errors before it writes anything. Other errors reject the command.
    pub fn perform(&mut self, step: &mut StepRecord, begin: &BeginStep) -> Result<()> {
        use Reason::{AdoptionConflict, CircularCall, Conflict, NotFound, WrongState};
        match self.start_action(step, begin) {
            Err(error)
                if matches!(
                    error.reason,
                    NotFound | WrongState | Conflict | CircularCall | AdoptionConflict
                ) =>
            {
                self.conclude(step, Err(error.into()))
            }
            other => other?,
        }
        if let Some(timeout) = begin.options.policy.timeout
            && step.wait.is_some()
        {
            step.due = step.due.into_iter().chain([self.now.after(timeout)]).min();
        }
        if step.due.is_some_and(|due| due <= self.now) {
            self.time_out(step);
        }
        Ok(())
    }

    fn start_action(&mut self, step: &mut StepRecord, begin: &BeginStep) -> Result<()> {
        use StepAction as A;
        match &begin.action {
            A::Rejected(_, error) => self.conclude(step, Err(error.clone())),
            A::SleepFor(length) => step.due = Some(self.now.after(*length)),
            A::SleepUntil(time) => step.due = Some(*time),
            A::Job(job) | A::Sweep(job) => self.await_job(step, *job)?,
            A::Receive { subject, timeout } => self.receive(step, subject.as_ref(), *timeout)?,
            A::Call {
                to,
                method,
                body,
                schemas,
                timeout,
            } => {
                let namespace = self.agent(step.agent).namespace.clone();
                let to = self.find_or_create(&namespace, to)?;
                self.check_schemas(to, schemas.as_ref())?;
                self.call(step, to, method, body, *timeout)?;
            }
            A::Approval {
                prompt,
                details,
                timeout,
            } => {
                check_text("prompt", prompt)?;
                let wait = StepWait::Approval {
                    prompt: prompt.clone(),
                    details: details.clone(),
                };
                self.start_wait(step, wait, *timeout);
            }
            A::Join(name) => self.join(step, name)?,
            A::Watch {
                key,
                after_version,
                timeout,
            } => self.watch(step, key, *after_version, *timeout)?,
            _ => {
                let result = self.immediate_action(step, begin)?;
                self.conclude(step, Ok(result));
            }
        }
        Ok(())
    }

    fn immediate_action(&mut self, step: &StepRecord, begin: &BeginStep) -> Result<StepResult> {
        use StepAction as A;
        let agent = self.table.existing(step.agent);
        let (id, namespace, from) = (agent.id, &agent.namespace, Some(&agent.name));
        let mut value = Value::Null;
        match &begin.action {
            A::Get(key) => return Ok(StepResult::Key(Box::new(self.get_key(namespace, key)?))),
            A::Set(write) => return Ok(StepResult::Key(Box::new(self.set_key(namespace, write)?))),
            A::Send(message) => {
                value = json!({"id": self.send(namespace, from, message)?.to_string()})
            }
            A::Publish { topic, body } => {
                value = json!({"delivered": self.publish(namespace, from, topic, body)?})
            }
            A::Reply { call, outcome } => {
                value = json!({"delivered": self.reply(id, *call, outcome)})
            }
            A::Spawn(child) => {
                value = json!({"name": self.spawn(id, child, begin.input, step.effect_key)?})
            }
            A::Fork { name, budget } => {
                value = json!({"name": self.fork_self(step, name, *budget, begin.input)?})
            }
            A::Adopt {
                fork,
                state,
                overwrites_files,
            } => self.adopt(step, fork, *state, *overwrites_files)?,
            A::Subscribe(topic) => self.subscribe(id, topic)?,
            A::Unsubscribe(topic) => self.remove(RecordKey::Subscription(id, topic.clone())),
            A::Cancel(name) => self.cancel_descendant(id, name)?,
            A::Timer { name, every } => self.set_timer(id, name, *every)?,
            _ => {
                return reject(
                    Reason::Internal,
                    format!("a {} step has no immediate result", step.kind),
                );
            }
        }
        Ok(StepResult::inline(&value))
    }

    pub fn start_wait(&self, step: &mut StepRecord, wait: StepWait, timeout: Option<Millis>) {
        step.wait = Some(Box::new(wait));
        step.due = timeout.map(|timeout| self.now.after(timeout));
    }

    fn await_job(&mut self, step: &mut StepRecord, job: JobId) -> Result<()> {
        if self.table.job_step(job).is_some() {
            return reject(
                Reason::Invalid,
                format!("job {job} belongs to another step"),
            );
        }
        let charged = Usage::default();
        self.start_wait(step, StepWait::Job { job, charged }, None);
        self.notices.extend([
            AgentChange::SubmitJob(step.agent, job),
            AgentChange::Reconcile(step.agent),
        ]);
        Ok(())
    }

    fn cancel_descendant(&mut self, id: AgentId, name: &AgentName) -> Result<()> {
        let agent = self.agent(id);
        if !name.is_descendant_of(&agent.name) {
            return reject(
                Reason::Forbidden,
                format!(
                    "agent {} can cancel only its descendants, not {name}",
                    agent.name
                ),
            );
        }
        self.cancel(self.find(&agent.namespace, name)?, AgentReason::Requested);
        Ok(())
    }
}
