//! Decodes a workload spec.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_types::{Bytes, MilliCpu, Name, STDERR_VARIABLE};

use super::{
    common, exposure, files, health, kind, models, options, policy, project, resources, service, vm,
};
use crate::cursor::Cursor;
use crate::draft::FileDraft;
use crate::error::{SpecError, quoted};
use crate::fields::{Field, fields, nested};
use crate::{
    Attachments, InstanceSpec, IsolationSpec, KindSpec, ResolvedInputs, RestartMode, RestartPolicy,
    SecretUse, VmLogin, WorkloadDraft, WorkloadSpec, limits, with_monitor_overhead,
};

pub(super) const RESTART_FIELDS: &[Field] = fields! {
    /// Number of instances, up to 20,000, or 1,000 with writable volumes. `per_node` runs one on each eligible node. Changing the number does not
    /// replace existing instances.
    "replicas" in [Workload] { type: "integer or `per_node`", default: "the current count; at first `scale.min` or `1`", schema: not_object() }
    /// When the node restarts a program that has exited, with exponential backoff. A string is short for `restart.policy`.
    "restart" in [Workload] { type: "string or object", default: "`always`", schema: or_object(keyword(RESTART_MODES)) }
    /// `always`, `on-failure` or `never` (also `no`). `unless-stopped` is the same as `always`.
    "restart.policy" in [Workload] { type: "string", default: "`always`", schema: keyword(RESTART_MODES) }
    /// Maximum number of restarts of each instance. Cannot be combined with `never`.
    "restart.max_retries" in [Workload] { type: "integer", default: "no limit", schema: count(0, u32::MAX) }
    /// Signal that asks the program to stop, such as `QUIT`, `SIGQUIT` or `3`.
    "stop_signal" in [BuiltInWorkload] { type: "string or integer", default: "the image's `STOPSIGNAL`, or `TERM`", schema: string_or_number() }
    /// Time between the stop signal and SIGKILL, up to one day.
    "grace" in [Workload] { type: "duration", default: "`5s`; `1m` for a VM", schema: string_or_number() }
};

pub(super) const RESERVE_FIELDS: &[Field] = fields! {
    /// Reserves less than the limit, so that more idle instances fit on a node. Ignored under a memory quota, and refused for a VM or microVM.
    "reserve" in [Workload] { type: "object", default: "none", schema: object() }
    /// Reserves less than the limit, so that more sandboxes fit on a node. Refused for a microVM.
    "reserve" in [Sandbox] { type: "object", default: "`64Mi` of memory, unless `resources.memory` is set", schema: object() }
    /// Memory to reserve, from `1Mi` to `resources.memory`.
    "reserve.memory" in [Workload, Sandbox] { type: "size", default: "required", schema: string_or_number() }
};

const RESTART_MODES: &str = "always|unless-stopped|on-failure|never|no";

pub(crate) fn workload(
    top: &Cursor<'_>,
    custom_kinds: &BTreeSet<String>,
) -> Result<WorkloadDraft, SpecError> {
    let name = name(top)?;
    let kind = kind::kind(top, custom_kinds)?;
    let policy = policy::policy(top)?;
    let mut spec = WorkloadSpec {
        instance: Arc::new(instance(top, &name, kind)?),
        replicas: policy::replicas(top, &policy)?,
        revision_id: top.optional("revision_id", revision_id)?,
        name,
        policy,
    };
    exposure::check(top, &spec)?;
    let budget = spec.instance.attached.check_model_budget(true);
    budget.map_err(models::located(top))?;
    if let Some(c) = top.get("pools") {
        spec.check_pools().map_err(|why| c.error(why))?;
    }
    if let Some(c) = top.get("cluster") {
        spec.check_cluster().map_err(|why| c.error(why))?;
    }
    if spec.instance.vm().is_some() {
        vm::apply_policy(top, &mut spec)?;
    }
    if let Some(c) = top.get("scale").or(top.get("replicas")) {
        spec.check_replicas().map_err(|why| c.error(why))?;
    }
    if let Some(c) = top.get("tmpfs") {
        spec.instance
            .check_mount_points()
            .map_err(|why| c.error(why))?;
    }
    if let Err(why) = spec.check_update() {
        let update = top.require("update")?;
        return Err(update.require("max_unavailable")?.error(why));
    }
    let (local, files) = (project::local(top)?, uploaded_files(top)?);
    Ok(WorkloadDraft::new(spec, local, files, top.location()))
}

pub(super) fn instance(
    top: &Cursor<'_>,
    name: &Name,
    kind: KindSpec,
) -> Result<InstanceSpec, SpecError> {
    let attached = attachments(top, &kind)?;
    let is_vm = matches!(kind, KindSpec::Vm(_));
    let resources = match is_vm {
        true => vm::resources(top)?,
        false => resources::resources(top)?,
    };
    let mut requests = resources;
    if kind.is_guest() {
        resources::check_guest(top, &resources, &attached)?;
        requests = with_monitor_overhead(resources);
    }
    if top.get("vcpus").is_none() && top.get("resources").is_none_or(|c| c.get("cpu").is_none()) {
        requests.cpu = MilliCpu(0);
    }
    if let Some(table) = top.get("reserve") {
        let is_guest = kind.is_guest() || matches!(kind, KindSpec::Vm(_));
        requests.memory = reserved_memory(&table, is_guest, resources.memory)?;
    }
    // Images such as Elasticsearch read settings from variables like `discovery.type`.
    let env = env(top, &kind)?;
    let checked = attached.check_model_apis(IsolationSpec::Sandbox, &env);
    checked.map_err(models::located(top))?;
    Ok(InstanceSpec {
        name: Some(name.clone()),
        namespace: common::namespace(top)?,
        labels: common::labels(top)?,
        resources,
        requests,
        env,
        project: project::project(top, &attached)?,
        attached,
        timeout: None,
        restart: restart(top)?,
        health: health::health(top)?,
        grace: common::grace(top)?.or(is_vm.then_some(vm::DEFAULT_GRACE)),
        service: service::service(top, name)?,
        options: options::options(top, &kind)?,
        mounts: Vec::new(),
        fetch_only: false,
        pause: crate::PausePolicy::default(),
        annotations: prism_types::Labels::new(),
        agent: None,
        resolved: ResolvedInputs::default(),
        kind,
    })
}

pub(super) fn reserved_memory(
    table: &Cursor<'_>,
    is_guest: bool,
    limit: Bytes,
) -> Result<Bytes, SpecError> {
    table.check_fields("a table with memory", nested("reserve"))?;
    let c = table.require("memory")?;
    let memory: Bytes = c.parse("a size such as 32Mi")?;
    if is_guest {
        return Err(c.error("a VM or microVM reserves all of its memory; remove `reserve`"));
    }
    if memory < Bytes::mib(1) || memory > limit {
        return Err(c.error(format!(
            "expected 1Mi to {limit}, which is `resources.memory`"
        )));
    }
    Ok(memory)
}

/// The client puts these into a tree, which records only whether a file is executable.
pub(super) fn uploaded_files(top: &Cursor<'_>) -> Result<Vec<FileDraft>, SpecError> {
    let files = files::files(top)?;
    if top.request {
        let message =
            "this request cannot contain files: upload them to /contents and list them in `trees`";
        top.reject_fields(&["files"], message)?;
    }
    for file in &files {
        if !matches!(file.mode, None | Some(0o644 | 0o755)) {
            let message =
                "uploaded files can have mode 0644 or 0755; use `secrets` for a private file";
            return Err(file.at.error(message));
        }
    }
    Ok(files)
}

fn revision_id(c: &Cursor<'_>) -> Result<String, SpecError> {
    const ID: &str = "an identifier such as a commit hash";
    let text = c.scalar(ID, limits::REVISION_ID_MAX)?;
    if text.is_empty() || text.contains(char::is_control) {
        return Err(c.error(format!("expected {ID}, found {}", quoted(text))));
    }
    Ok(text.to_owned())
}

/// Prism's own engine can merge the output streams, which saves a file descriptor per instance.
fn env(top: &Cursor<'_>, kind: &KindSpec) -> Result<BTreeMap<String, String>, SpecError> {
    let is_native = matches!(kind, KindSpec::Process(_) | KindSpec::Container(_));
    let reserved = is_native.then_some(STDERR_VARIABLE);
    let env = common::env_allowing(top, &['.', '-'], reserved.as_slice())?;
    if env.get(STDERR_VARIABLE).is_some_and(|to| to != "stdout") {
        let message = format!("{STDERR_VARIABLE} can only be set to stdout");
        return Err(top.require("env")?.error(message));
    }
    Ok(env)
}

fn name(top: &Cursor<'_>) -> Result<Name, SpecError> {
    match (top.get("workload"), top.get("name")) {
        (Some(_), Some(c)) => Err(c.error("the name is set twice: use either workload or name")),
        (Some(c), None) | (None, Some(c)) => c.name(),
        (None, None) => Err(top.error("expected workload: at the top level, followed by a name")),
    }
}

fn attachments(top: &Cursor<'_>, kind: &KindSpec) -> Result<Attachments, SpecError> {
    let mut attached = super::attachments::attachments(top, IsolationSpec::Sandbox, Some(kind))?;
    *attached.offload = super::offload::rules(top)?;
    if let Some(list) = top.get("volumes") {
        for volume in list.items("a list of directories", limits::VOLUMES_MAX)? {
            let is_kept = volume.get("keep").is_some_and(|c| c.is_true());
            if volume.get("size").is_some() && !is_kept {
                let message = "a volume with `size` must outlive the instances; add `keep: true`";
                return Err(volume.error(message));
            }
        }
    }
    if let KindSpec::Vm(vm) = kind
        && let Some(login) = &vm.login
        && let Some(name) = &login.password_secret
    {
        attached.secrets.push(SecretUse {
            name: name.clone(),
            env: Some(VmLogin::PASSWORD_VARIABLE.to_owned()),
            ..SecretUse::default()
        });
    }
    Ok(attached)
}

/// A policy name, or `{policy, max_retries}`.
fn restart(top: &Cursor<'_>) -> Result<RestartPolicy, SpecError> {
    let mut restart = RestartPolicy::new(RestartMode::Always);
    let Some(field) = top.get("restart") else {
        return Ok(restart);
    };
    if !field.is_table() {
        return restart_mode(&field).map(RestartPolicy::new);
    }
    field.check_fields("a table", nested("restart"))?;
    if let Some(c) = field.get("policy") {
        restart.policy = restart_mode(&c)?;
    }
    if let Some(c) = field.get("max_retries") {
        if restart.policy == RestartMode::Never {
            return Err(c.error("has no effect with policy: never; remove it"));
        }
        restart.max_retries = Some(c.count(0, u32::MAX)?);
    }
    Ok(restart)
}

fn restart_mode(c: &Cursor<'_>) -> Result<RestartMode, SpecError> {
    const MODES: &str = "always, unless-stopped, on-failure or never";
    match c.scalar(MODES, 64)? {
        "always" => Ok(RestartMode::Always),
        "unless-stopped" => Ok(RestartMode::UnlessStopped),
        "on-failure" => Ok(RestartMode::OnFailure),
        // Docker spells it `no`, which YAML 1.1 tools convert to `false`.
        "never" | "no" | "false" => Ok(RestartMode::Never),
        other => Err(c.error(format!("expected {MODES}, found {}", quoted(other)))),
    }
}
