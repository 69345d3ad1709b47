//! Decodes a workload's `kind` and the fields that belong to that kind.

use std::collections::{BTreeMap, BTreeSet};

use super::program::program;
use super::{common, options, vm};
use crate::cursor::Cursor;
use crate::error::{SpecError, quoted};
use crate::{
    ContainerSpec, CustomSpec, DockerHostOptions, DockerSpec, ImageRef, KindSpec, MicroVmSpec,
    MonitorChoice, ProcessSpec, VmSpec, limits,
};

pub(super) const NO_VIRTIOFS: &str =
    "Firecracker has no virtiofs, which `volumes` and `image: host` need; remove `monitor`";

const BUILT_IN: &[&str] = &[
    ProcessSpec::KIND,
    ContainerSpec::KIND,
    DockerSpec::KIND,
    VmSpec::KIND,
    MicroVmSpec::KIND,
];

const BUILT_IN_FIELDS: &[&str] = &[
    "image",
    "build",
    "command",
    "args",
    "user",
    "workdir",
    "stop_signal",
    "init",
    "pids",
    "files",
    "project",
    "python",
    "environments",
    "trees",
];
const IMAGE_FIELDS: &[&str] = &["entrypoint", "image_volumes"];
const DOCKER_FIELDS: &[&str] = &["privileged", "cpu_shares"];
const MICROVM_FIELDS: &[&str] = &["monitor"];
const CUSTOM_FIELDS: &[&str] = &["config"];

/// Also refuses top-level fields that are neither in `shared_fields` nor used by the kind.
pub(super) fn kind(
    top: &Cursor<'_>,
    shared_fields: &[&str],
    custom_kinds: &BTreeSet<String>,
) -> Result<KindSpec, SpecError> {
    const TABLE: &str = "a table of workload fields";
    match top.optional("kind", |c| kind_name(c, custom_kinds))? {
        Some(kind) if !BUILT_IN.contains(&kind.as_str()) => {
            top.check_fields(TABLE, &[shared_fields, CUSTOM_FIELDS].concat())?;
            if let Some(update) = top.get("update") {
                update.reject_fields(&["before"], "a custom kind cannot run a command")?;
            }
            let config = config(top)?;
            Ok(KindSpec::Custom(CustomSpec { kind, config }))
        }
        name => {
            let fields = [
                shared_fields,
                BUILT_IN_FIELDS,
                IMAGE_FIELDS,
                DOCKER_FIELDS,
                options::FIELDS,
                MICROVM_FIELDS,
                vm::FIELDS,
            ];
            top.check_fields(TABLE, &fields.concat())?;
            built_in(
                top,
                name.as_deref()
                    .or(vm::is_implied(top).then_some(VmSpec::KIND)),
            )
        }
    }
}

fn kind_name(c: &Cursor<'_>, custom_kinds: &BTreeSet<String>) -> Result<String, SpecError> {
    const KINDS: &str = "process, container, docker, vm or microvm";
    let name = c.text(KINDS, 64)?;
    if !BUILT_IN.contains(&name) && !custom_kinds.contains(name) {
        return Err(c.error(format!("unknown kind {}; use {KINDS}", quoted(name))));
    }
    Ok(name.to_owned())
}

/// Without a `name`, the kind depends on whether there is an image.
pub(super) fn built_in(top: &Cursor<'_>, name: Option<&str>) -> Result<KindSpec, SpecError> {
    if name != Some(DockerSpec::KIND) {
        top.reject_fields(DOCKER_FIELDS, "this field needs kind: docker")?;
    }
    if name != Some(MicroVmSpec::KIND) {
        top.reject_fields(MICROVM_FIELDS, "this field needs kind: microvm")?;
    }
    if name == Some(VmSpec::KIND) {
        let mut refused = [BUILT_IN_FIELDS, IMAGE_FIELDS, options::FIELDS].concat();
        refused.retain(|field| !vm::CONTAINER_FIELDS.contains(field));
        top.reject_fields(&refused, "a VM boots its own operating system; configure it with `cloud_init`, or use kind: microvm")?;
        return vm::vm(top).map(KindSpec::Vm);
    }
    top.reject_fields(
        &["networks"],
        "this field needs kind: vm; for outbound access, use `network`",
    )?;
    top.reject_fields(vm::FIELDS, "this field needs kind: vm")?;
    let pids = top
        .optional("pids", |c| c.count(1, limits::PIDS_MAX))?
        .unwrap_or(limits::WORKLOAD_PIDS_DEFAULT);
    match (name, common::image(top)?) {
        (Some(MicroVmSpec::KIND), image) => microvm(top, image, pids),
        (None | Some(ProcessSpec::KIND), ImageRef::Host) => {
            top.reject_fields(IMAGE_FIELDS, "this field needs an `image`")?;
            let program = program(top, false)?;
            Ok(KindSpec::Process(ProcessSpec { program, pids }))
        }
        (Some(name), ImageRef::Host) => Err(top.require("kind")?.error(format!(
            "{name} needs an `image`; use kind: process to run on the host's /usr"
        ))),
        (Some(ProcessSpec::KIND), _) => Err(top
            .require("image")
            .or_else(|_| top.require("build"))?
            .error("a process runs on the host's /usr; use kind: container to run an image")),
        (Some(DockerSpec::KIND), ImageRef::Named(image)) => docker(top, image, pids),
        (_, image) => Ok(KindSpec::Container(ContainerSpec {
            image,
            snapshot: None,
            pids,
            program: Some(program(top, true)?),
        })),
    }
}

fn microvm(top: &Cursor<'_>, image: ImageRef, pids: u32) -> Result<KindSpec, SpecError> {
    let has_image = image != ImageRef::Host;
    if !has_image {
        top.reject_fields(IMAGE_FIELDS, "this field needs an `image`")?;
    }
    if top.optional("init", |c| c.boolean())? == Some(false) {
        top.reject_fields(
            &["init"],
            "Prism's init is always process 1 in a microVM; remove this field",
        )?;
    }
    let monitor: Option<MonitorChoice> =
        top.optional("monitor", |c| c.parse("the name of a monitor"))?;
    if monitor == Some(MonitorChoice::Firecracker) {
        let volumes = super::attachments::one_or_many(top, "volumes", |_| Ok(()))?;
        if !has_image || !volumes.is_empty() {
            top.reject_fields(&["monitor"], NO_VIRTIOFS)?;
        }
    }
    Ok(KindSpec::MicroVm(MicroVmSpec {
        container: ContainerSpec {
            image,
            snapshot: None,
            pids,
            program: Some(program(top, has_image)?),
        },
        monitor,
        cold_boot: false,
    }))
}

fn docker(top: &Cursor<'_>, image: String, pids: u32) -> Result<KindSpec, SpecError> {
    let message = "a Docker container uses the engine's bridge network, which Prism does not filter; remove this field or use kind: container";
    top.reject_fields(&["network"], message)?;
    super::attachments::one_or_many(top, "secrets", |secret| {
        secret.reject_fields(&["host"], message)
    })?;
    Ok(KindSpec::Docker(DockerSpec {
        image,
        program: program(top, true)?,
        pids,
        privileged: top
            .optional("privileged", |c| c.boolean())?
            .unwrap_or(false),
        // The kernel's range for `cpu.shares`.
        cpu_shares: top.optional("cpu_shares", |c| c.count(2, 262_144))?,
        host: DockerHostOptions::default(),
    }))
}

fn config(top: &Cursor<'_>) -> Result<BTreeMap<String, String>, SpecError> {
    const BYTES_MAX: usize = 64 << 10;
    let mut config = BTreeMap::new();
    let Some(table) = top.get("config") else {
        return Ok(config);
    };
    let mut bytes = 0;
    for entry in table.entries("a table of driver settings")? {
        let c = table.enter(entry);
        let value = c.scalar("a string or number", BYTES_MAX)?;
        bytes += entry.key.len() + value.len();
        if bytes > BYTES_MAX {
            return Err(table.error(format!("more than {BYTES_MAX} bytes of names and values")));
        }
        config.insert(entry.key.to_string(), value.to_owned());
    }
    Ok(config)
}
