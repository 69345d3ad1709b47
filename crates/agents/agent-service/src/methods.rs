//! Checks calls and replies against the schemas of an agent's methods.

use std::collections::BTreeMap;

use prism_agents::{AgentCommand, AgentRecord, AgentType, Caller, Payload, ProgramCall};
use prism_api::agent::{Json, MethodSchemas};
use prism_state::State;
use prism_types::{AgentId, Id};

use crate::payloads::check_size;
use crate::replays::has_turn_format;
use crate::service::{internal, invalid};
use crate::{AgentService, PayloadStore, Result, schema};

/// Bytes in all schemas of an agent.
const METHODS_MAX: u64 = 256 << 10;
/// Bytes in a value to validate. Parsing multiplies its size.
const CHECKED_MAX: u64 = 4 << 20;

type Methods = BTreeMap<String, MethodSchemas>;

impl PayloadStore<'_> {
    /// Validates and stores the schemas of an agent's methods.
    pub async fn store_methods(self, methods: Option<&Methods>) -> Result<Option<Payload>> {
        let Some(methods) = methods else {
            return Ok(None);
        };
        let json = Json::new(Json::of(methods).into_string()).map_err(invalid)?;
        check_size("`methods`", json.as_str().len() as u64, METHODS_MAX)?;
        for (name, method) in methods {
            for (field, schema) in [("input", &method.input), ("output", &method.output)] {
                if let Some(schema) = schema {
                    let checked = schema::check(schema.clone(), None).await?;
                    checked.map_err(|why| invalid(format!("methods.{name}.{field}: {why}")))?;
                }
            }
        }
        // The leader reads the schemas without a run, so they must not be masked.
        Self { run: None, ..self }.store(&json).await.map(Some)
    }

    async fn load_methods(self, methods: Option<&Payload>) -> Result<Methods> {
        match self.load_optional(methods).await? {
            Some(json) => serde_json::from_str(json.as_str()).map_err(internal),
            None => Ok(Methods::new()),
        }
    }
}

impl AgentService {
    /// Checks a call's method and body. An agent that declares no methods accepts every call.
    pub async fn check_call(&self, callee: &AgentRecord, method: &str, body: &Json) -> Result<()> {
        let mut methods = self.methods(callee).await?;
        let name = &callee.name;
        match methods.remove(method) {
            Some(schemas) => {
                check_value(
                    schemas.input,
                    body,
                    format!("the input for method {method:?} of agent {name}"),
                )
                .await
            }
            None if methods.is_empty() => Ok(()),
            None => {
                let known = Vec::from_iter(methods.into_keys()).join(", ");
                Err(invalid(format!(
                    "agent {name} has no method {method:?}; use one of {known}"
                )))
            }
        }
    }

    /// The methods that a type offers to callers. The map is empty if they are not known.
    pub async fn type_methods(&self, of: &AgentType) -> Result<Methods> {
        self.payloads(&of.namespace)
            .load_methods(of.methods())
            .await
    }

    /// Lets the type of a run that has just started learn the program's methods. This costs one
    /// commit for each version.
    pub(crate) async fn share_methods(&self, run: Caller) -> Result<()> {
        let undeclared = |s: &State| {
            let agent = s.agents().agent(run.agent)?;
            let version = s.agents().type_of(agent)?.undeclared_version(agent);
            version.filter(|_| agent.methods.is_some() && has_turn_format(s))
        };
        if self.control.read(undeclared).await.is_some() {
            self.propose(AgentCommand::Program(run, ProgramCall::ShareMethods))
                .await?;
        }
        Ok(())
    }

    /// Fails the invalid calls that arrived before the agent had its present methods.
    pub(crate) async fn check_queued_calls(&self, run: Caller) -> Result<()> {
        let queued = |s: &State| {
            let agent = s
                .agents()
                .agent(run.agent)
                .filter(|agent| agent.methods.is_some())?;
            Some((
                agent.clone(),
                Vec::from_iter(s.agents().messages(agent.id).cloned()),
            ))
        };
        let Some((agent, messages)) = self.control.read(queued).await else {
            return Ok(());
        };
        for message in messages {
            let (Some(call), Some(method)) = (message.call, &message.subject) else {
                continue;
            };
            let checked = match self.payloads(&agent.namespace).load(&message.body).await {
                Ok(body) => self.check_call(&agent, method, &body).await,
                Err(error) => Err(error),
            };
            match checked {
                Err(error) if !error.retryable => {
                    let refusal = ProgramCall::RefuseCall(call, error.into());
                    self.propose(AgentCommand::Program(run, refusal)).await?;
                }
                checked => checked?,
            }
        }
        Ok(())
    }

    pub(crate) async fn check_reply(&self, callee: AgentId, call: Id, result: &Json) -> Result<()> {
        let found = self.control.read(|s| {
            s.agents()
                .agent(callee)
                .cloned()
                .zip(s.agents().call_method(callee, call).cloned())
        });
        let Some((callee, method)) = found.await else {
            return Ok(());
        };
        let schemas = self
            .methods(&callee)
            .await?
            .remove(&*method)
            .unwrap_or_default();
        check_value(
            schemas.output,
            result,
            format!("the result of method {method:?} of agent {}", callee.name),
        )
        .await
    }

    async fn methods(&self, agent: &AgentRecord) -> Result<Methods> {
        let store = self.payloads(&agent.namespace);
        store.load_methods(agent.methods.as_deref()).await
    }
}

async fn check_value(schema: Option<Json>, value: &Json, item: String) -> Result<()> {
    let Some(schema) = schema else { return Ok(()) };
    check_size(
        "a value with a schema",
        value.as_str().len() as u64,
        CHECKED_MAX,
    )?;
    let checked = schema::check(schema, Some(value.clone())).await?;
    checked.map_err(|why| invalid(format!("{item} is invalid: {why}")))
}
