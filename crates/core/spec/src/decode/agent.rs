//! Decodes an agent spec. The program's fields are those of a workload.

use std::sync::Arc;

use prism_types::agent::{AgentName, Budget, NAME_BYTES_MAX, PAYLOAD_MAX};
use prism_types::{Millis, Name, Right};

use super::{common, kind, project, workload};
use crate::cursor::Cursor;
use crate::error::{SpecError, quoted};
use crate::fields::{Field, FieldScope, fields, nested, top_level};
use crate::{
    AgentDraft, AgentProgram, AgentRights, AgentSpec, ContainerSpec, InstanceSpec, KindSpec,
    MicroVmSpec, NamePatterns, ProcessSpec, ProgramSpec, RestartPolicy, WorkloadDraft,
    WorkloadSpec, limits,
};

pub(super) const LIFECYCLE_FIELDS: &[Field] = fields! {
    /// JSON value that the program receives at every start, up to 16 MiB.
    "input" in [Agent] { type: "any", default: "none", schema: any() }
    /// Methods that other agents and clients can call.
    "methods" in [Agent] { type: "map", default: "none", schema: map(any()) }
    /// The schemas of one method.
    "methods.NAME" in [Agent] { type: "object", default: "none", schema: object() }
    /// JSON Schema of the call's body.
    "methods.NAME.input" in [Agent] { type: "any", default: "none", schema: any() }
    /// JSON Schema of the reply.
    "methods.NAME.output" in [Agent] { type: "any", default: "none", schema: any() }
    /// Up to 100 `.gitignore` patterns for files that are neither saved nor warned about. Paths are relative to `/agent`, to the working directory,
    /// and otherwise to `/`.
    "ignore" in [AgentProcess] { type: "list of strings", default: "none", schema: list(text()) }
    /// Time after which Prism suspends a process that only waits for steps. The agent continues when one finishes.
    "idle_after" in [AgentProcess] { type: "duration or `never`", default: "`5s`", schema: string_or_number() }
    /// How long a suspended process stays frozen before Prism stops it. Ignored with GPUs, managed volumes, or `resources.disk` under a disk quota.
    "keep_warm" in [AgentProcess] { type: "duration", default: "`10m` if `idle_after` is `5s`, otherwise `0s`", schema: string_or_number() }
    /// Time for open steps to finish before a pause, upgrade or drain, and for cleanup steps after cancellation.
    "grace" in [Agent] { type: "duration", default: "`30s`", schema: string_or_number() }
    /// Starts no process. A program elsewhere uses the API with a token. Fields that describe a process are refused.
    "external" in [Agent] { type: "boolean", default: "`false`", schema: boolean() }
};

pub(super) const RIGHTS_FIELDS: &[Field] = fields! {
    /// Limits the agent and its sub-agents to the listed actions; `{}` allows none. A name that ends in `*` is a prefix.
    "rights" in [Agent] { type: "object", default: "the owner's", schema: object() }
    /// Allows job and sweep steps.
    "rights.jobs" in [Agent] { type: "boolean", default: "`false`", schema: boolean() }
    /// Secrets that its jobs may use. A job needs no entry for the key of a model API that the agent has too.
    "rights.secrets" in [Agent] { type: "list of strings", default: "none", schema: list(text()) }
    /// Host rights of its jobs, as in `token create --allow`. The owner must hold them.
    "rights.allow" in [Agent] { type: "list of strings", default: "none", schema: list(text()) }
    /// Agents outside its own tree that it may message, call and join.
    "rights.agents" in [Agent] { type: "list of strings", default: "none", schema: list(text()) }
    /// Sub-agents that it may start, by the last segment of their names.
    "rights.spawn" in [Agent] { type: "list of strings", default: "none", schema: list(text()) }
    /// Topics to which it may publish and subscribe.
    "rights.topics" in [Agent] { type: "list of strings", default: "none", schema: list(text()) }
    /// Shared keys that it may read and write.
    "rights.keys" in [Agent] { type: "list of strings", default: "none", schema: list(text()) }
};

pub(super) const BUDGET_FIELDS: &[Field] = fields! {
    /// Limits for the agent, its sub-agents and their jobs together. Reaching one pauses them all.
    "budget" in [Agent] { type: "object", default: "none", schema: object() }
    /// CPU time of all processes and tasks.
    "budget.cpu_time" in [Agent] { type: "duration", default: "no limit", schema: string_or_number() }
    /// Running time, summed over processes and tasks. A `WAITING` agent uses none.
    "budget.wall_time" in [Agent] { type: "duration", default: "no limit", schema: string_or_number() }
    /// Tokens that steps report.
    "budget.tokens" in [Agent] { type: "integer", default: "no limit", schema: json!({"type": "integer", "format": "int64", "minimum": 1}) }
    /// Cost that steps report, in your own currency, to six decimal places.
    "budget.cost" in [Agent] { type: "number", default: "no limit", schema: json!({"type": "number", "minimum": 0}) }
};

pub(crate) fn agent(top: &Cursor<'_>) -> Result<AgentDraft, SpecError> {
    let (name, root) = name(top)?;
    top.check_fields(
        "a table of agent fields",
        &top_level(&[FieldScope::Agent, FieldScope::AgentProcess]),
    )?;
    if let Some(c) = top.get_or_null("rights").filter(|c| c.is_null()) {
        return Err(c.error("write `rights: {}` for none, or remove the field to inherit yours"));
    }
    let external = top.optional("external", |c| c.boolean())? == Some(true);
    let instance = Arc::new(instance(top, &root, external)?);
    let idle_after = top
        .optional("idle_after", idle_after)?
        .unwrap_or(Some(AgentProgram::IDLE_AFTER_DEFAULT));
    let spec = AgentSpec {
        name,
        program: AgentProgram {
            instance: Arc::clone(&instance),
            external,
            priority: common::priority(top)?,
            idle_after,
            keep_warm: keep_warm(top, idle_after)?,
            ignore: top.optional("ignore", patterns)?.unwrap_or_default(),
            rights: top.optional("rights", rights)?.map(Box::new),
        },
        input: top.optional("input", payload)?,
        methods: top.optional("methods", methods)?,
        budget: top.optional("budget", budget)?.unwrap_or_default(),
        as_type: top.optional("type", super::agent_type::agent_type)?,
    };
    let (local, files) = (project::local(top)?, workload::uploaded_files(top)?);
    let inputs = WorkloadDraft::new(
        WorkloadSpec::new(root, 1, instance),
        local,
        files,
        top.location(),
    )
    .inputs;
    Ok(AgentDraft { spec, inputs })
}

/// Returns the full name and its first segment.
fn name(top: &Cursor<'_>) -> Result<(AgentName, Name), SpecError> {
    let c = match (top.get("agent"), top.get("name")) {
        (Some(_), Some(c)) => Err(c.error("the name is set twice: use either agent or name")),
        (Some(c), None) | (None, Some(c)) => Ok(c),
        (None, None) => Err(top.error("expected agent: at the top level, followed by a name")),
    }?;
    let text = c.scalar("a name of a-z, 0-9 and -", 4_096)?;
    let root = text.split_once('/').map_or(text, |(root, _)| root);
    Ok((
        text.parse::<AgentName>()
            .map_err(|why| c.error(why.message))?,
        root.parse::<Name>()
            .map_err(|why| c.error(why.to_string()))?,
    ))
}

fn instance(top: &Cursor<'_>, name: &Name, external: bool) -> Result<InstanceSpec, SpecError> {
    let kind = if external {
        top.reject_fields(
            &top_level(&[FieldScope::AgentProcess]),
            "Prism starts no process for an external agent; remove this field",
        )?;
        KindSpec::Process(ProcessSpec {
            program: ProgramSpec::default(),
            pids: limits::WORKLOAD_PIDS_DEFAULT,
        })
    } else {
        kind::built_in(top, isolated_kind(top)?)?
    };
    let mut spec = workload::instance(top, name, kind)?;
    spec.name = None;
    spec.restart = RestartPolicy::default();
    if let Some(program) = spec.program_mut() {
        // Only the leader restarts an agent, and only its directory outlives a run.
        program.ignore_image_health = true;
        program.ignore_image_volumes = true;
    }
    if spec.file_mounts().next().is_some() {
        let message = "only a workload can keep one file in a volume; mount a directory";
        return Err(top.error_below("volumes", message.to_owned()));
    }
    let attached = &spec.attached;
    let reserved = (attached.paths.iter().map(|volume| ("volumes", &volume.at)))
        .chain(
            attached
                .volumes
                .iter()
                .map(|volume| ("volumes", &volume.at)),
        )
        .chain(
            attached
                .secrets
                .iter()
                .filter_map(|secret| Some(("secrets", secret.file.as_ref()?))),
        )
        .find(|(_, at)| *at == "/agent" || at.starts_with("/agent/"));
    match reserved {
        Some((field, at)) => Err(top.error_below(
            field,
            format!(
                "{} is in the agent's own directory; use a path outside /agent",
                quoted(at)
            ),
        )),
        None => Ok(spec),
    }
}

/// `isolation: microvm` is another way to write `kind: microvm`.
fn isolated_kind(top: &Cursor<'_>) -> Result<Option<&'static str>, SpecError> {
    let (kind, isolation) = (top.optional("kind", kind_name)?, common::isolation(top)?);
    if isolation.is_guest() {
        return Ok(Some(MicroVmSpec::KIND));
    }
    if !isolation.is_isolated() {
        let message = "an agent is always isolated; use sandbox or microvm";
        top.reject_fields(&["isolation"], message)?;
    }
    if kind == Some(MicroVmSpec::KIND) {
        top.reject_fields(
            &["isolation"],
            "this conflicts with kind: microvm; remove one",
        )?;
    }
    Ok(kind)
}

fn kind_name(c: &Cursor<'_>) -> Result<&'static str, SpecError> {
    match c.text("process, container or microvm", 64)? {
        MicroVmSpec::KIND => Ok(MicroVmSpec::KIND),
        ProcessSpec::KIND => Ok(ProcessSpec::KIND),
        ContainerSpec::KIND => Ok(ContainerSpec::KIND),
        other => Err(c.error(format!(
            "an agent cannot have the kind {}; use process, container or microvm",
            quoted(other)
        ))),
    }
}

fn idle_after(c: &Cursor<'_>) -> Result<Option<Millis>, SpecError> {
    match c.as_text() {
        Some("never") => Ok(None),
        _ => c.duration().map(Some),
    }
}

fn keep_warm(top: &Cursor<'_>, idle_after: Option<Millis>) -> Result<Option<Millis>, SpecError> {
    let time = top.optional("keep_warm", |c| c.duration())?;
    let time = time.filter(|time| *time != AgentProgram::default_keep_warm(idle_after));
    if time.is_some() && idle_after.is_none() {
        let message = "with idle_after: never, the process is never frozen; remove one of the two";
        top.reject_fields(&["keep_warm"], message)?;
    }
    Ok(time)
}

fn patterns(list: &Cursor<'_>) -> Result<Vec<String>, SpecError> {
    let mut patterns = Vec::new();
    for c in list.items("a list of .gitignore patterns", 100)? {
        let pattern = c.scalar("a .gitignore pattern", 256)?;
        if pattern.trim().is_empty() || pattern.contains('\n') {
            return Err(c.error("expected one pattern in each item"));
        }
        patterns.push(pattern.to_owned());
    }
    Ok(patterns)
}

fn rights(table: &Cursor<'_>) -> Result<AgentRights, SpecError> {
    table.check_fields("a table of rights", nested("rights"))?;
    let names = |field: &'static str| {
        table
            .optional(field, name_patterns)
            .map(Option::unwrap_or_default)
    };
    let rights = AgentRights {
        jobs: table.optional("jobs", |c| c.boolean())? == Some(true),
        secrets: names("secrets")?,
        allow: table.optional("allow", host_rights)?.unwrap_or_default(),
        agents: names("agents")?,
        spawn: names("spawn")?,
        topics: names("topics")?,
        keys: names("keys")?,
    };
    if rights.jobs || (rights.secrets.0.is_empty() && rights.allow.is_empty()) {
        return Ok(rights);
    }
    Err(table.error("`secrets` and `allow` apply to the agent's jobs; add `jobs: true`"))
}

fn host_rights(list: &Cursor<'_>) -> Result<Vec<Right>, SpecError> {
    let mut rights = Vec::new();
    for c in list.items("a list of rights", 100)? {
        rights.push(
            c.text("a right", 64)?
                .parse::<Right>()
                .map_err(|why| c.error(why))?,
        );
    }
    Ok(rights)
}

fn name_patterns(list: &Cursor<'_>) -> Result<NamePatterns, SpecError> {
    let mut patterns = Vec::new();
    for c in list.items("a list of names, such as [\"*\"]", 100)? {
        let pattern = c.scalar("a name", 512)?;
        if pattern.is_empty() || pattern.strip_suffix('*').unwrap_or(pattern).contains('*') {
            return Err(c.error("expected a name, or a prefix followed by *"));
        }
        patterns.push(pattern.to_owned());
    }
    Ok(NamePatterns(patterns))
}

fn payload(c: &Cursor<'_>) -> Result<String, SpecError> {
    let mut json = String::new();
    c.write_json(&mut json)?;
    match json.len() as u64 {
        ..=PAYLOAD_MAX => Ok(json),
        size => Err(c.error(format!("{size} bytes of JSON; the limit is {PAYLOAD_MAX}"))),
    }
}

fn methods(table: &Cursor<'_>) -> Result<String, SpecError> {
    for entry in table.entries("a table of methods")? {
        let method = table.enter(entry);
        if !(1..=NAME_BYTES_MAX).contains(&entry.key.len()) || entry.key.contains(char::is_control)
        {
            return Err(method.error(format!(
                "a method name has 1 to {NAME_BYTES_MAX} bytes and no control characters"
            )));
        }
        method.check_fields(
            "a table with the schemas `input` and `output`",
            nested("methods.NAME"),
        )?;
    }
    payload(table)
}

fn budget(table: &Cursor<'_>) -> Result<Budget, SpecError> {
    table.check_fields("a table of limits", nested("budget"))?;
    let time = |c: &Cursor<'_>| match c.duration()? {
        Millis(0) => Err(c.error("expected a duration above 0; omit the field for no limit")),
        length => Ok(length),
    };
    Ok(Budget {
        cpu_time: table.optional("cpu_time", time)?,
        wall_time: table.optional("wall_time", time)?,
        tokens: table
            .optional("tokens", |c| c.integer(1, i64::MAX))?
            .map(i64::unsigned_abs),
        cost: table
            .optional("cost", |c| c.number(1e-6, 1e9))?
            .map(|cost| (cost * 1e6).round() as u64),
    })
}
