//! Converts task specs to runtime launch requests.

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use prism_protocol::AssignedTask;
use prism_runtime::{
    BootMs, HostFiles, Image, InlineFile, Isolation, Launch, Limits, Program, RuntimeError,
    Scratch, Volume,
};
use prism_spec::{ImageRef, IsolationSpec, JobSpec, TaskCommand, VolumeSpec};
use prism_types::{Bytes, Env, InstanceId, JobId, Resources, Right, RunId, TaskRef};

use crate::{Config, UnsandboxedFallback, inputs};

/// Default variables in a sandbox. Without `TMPDIR`, `rm -r $TMPDIR/*` would delete the volumes.
/// Unsandboxed processes get their own directory from the runtime. Open MPI mistakes the sandbox's
/// root user for the host's.
const SANDBOX_ENV: &[(&str, &str)] = &[
    ("TMPDIR", "/tmp"),
    ("OMPI_ALLOW_RUN_AS_ROOT", "1"),
    ("OMPI_ALLOW_RUN_AS_ROOT_CONFIRM", "1"),
];
/// For rootless workers. `tar` assumes that it is root and would restore file owners that an
/// unprivileged account cannot map.
const ROOTLESS_ENV: (&str, &str) = ("TAR_OPTIONS", "--no-same-owner");
/// Open MPI 4 and 5 would otherwise bind the ranks of every task to the machine's first CPUs.
const NO_CPU_BINDING_ENV: &[(&str, &str)] = &[
    ("OMPI_MCA_hwloc_base_binding_policy", "none"),
    ("PRTE_MCA_hwloc_default_binding_policy", "none"),
];

/// The directory of a task's output.
pub fn task_logs(data_dir: &Path, task: TaskRef) -> PathBuf {
    // One allocation, because this runs for every task.
    let mut path = PathBuf::with_capacity(data_dir.as_os_str().len() + 56);
    path.push(data_dir);
    path.push("logs");
    write!(
        path.as_mut_os_string(),
        "/{}/{}.{}",
        task.job,
        task.index,
        task.attempt
    )
    .expect("a string takes any text");
    path
}

/// The directory of an exec's output.
pub(crate) fn exec_logs(data_dir: &Path, sandbox: InstanceId, exec: &str) -> PathBuf {
    // The leader decides which owners stay in `logs`, and it does not know aliases.
    let parent = if sandbox.is_task_alias() {
        "task-execs"
    } else {
        "logs"
    };
    data_dir.join(parent).join(sandbox.to_string()).join(exec)
}

/// The scratch directory of a run that writes to disk.
pub(crate) fn scratch(data_dir: &Path, id: &RunId) -> PathBuf {
    data_dir.join("scratch").join(id.as_str())
}

/// An image and its environment variables.
type ImageAndEnv = (Image, Vec<(String, String)>);

/// Looks up the job's image, and applies the job's start settings to `command`.
fn image(
    files: &dyn HostFiles,
    spec: &JobSpec,
    command: &mut TaskCommand<'_>,
) -> Result<ImageAndEnv, RuntimeError> {
    let ImageRef::Named(name) = &spec.image else {
        return Ok((Image::Host, Vec::new()));
    };
    let found = files.image(name)?;
    let settings = &spec.attached.start;
    let mut env = found.env;
    if !prism_types::is_default(settings) {
        let start = spec
            .start_command(&found.config, command)
            .map_err(|why| RuntimeError::Invalid(why.to_owned()))?;
        let has_default_home =
            command.env.get("HOME") == Some(prism_spec::TASK_DIR) && !spec.env.contains_key("HOME");
        if has_default_home && start.user.is_some() {
            // The runtime looks up the user's home directory, unless the image sets `HOME`.
            command.env.remove("HOME");
        } else if settings.image_settings && env.iter().all(|(name, _)| name != "HOME") {
            env.push(("HOME".to_owned(), "/root".to_owned()));
        }
        command.argv = prism_types::with_user(start.user, start.argv);
        command.cwd = start.workdir;
    }
    Ok((Image::from_layers(found.layers, found.has_host_base), env))
}

/// The host name inside a task's sandbox.
fn hostname(spec: &JobSpec, index: u32) -> String {
    let mut name = format!("{}-{index}", spec.name);
    name.truncate(name.floor_char_boundary(63));
    name
}

/// Returns a task's isolation on this node, and whether it is weaker than requested.
fn isolation(config: &Config, spec: &JobSpec) -> Result<(Isolation, bool), RuntimeError> {
    let unsupported = |why: &str| Err(RuntimeError::Unsupported(why.to_owned()));
    let is_fallback = match config.unsandboxed_fallback {
        UnsandboxedFallback::None => false,
        UnsandboxedFallback::WithDisk => spec.resources.disk.0 > 0 || spec.has_outputs(),
        UnsandboxedFallback::OnHostImage => spec.image == ImageRef::Host,
        UnsandboxedFallback::All => true,
    };
    match spec.isolation {
        IsolationSpec::MicroVm => Ok((Isolation::MicroVm, false)),
        IsolationSpec::Sandbox if !is_fallback => Ok((Isolation::Sandboxed, false)),
        _ if spec.image != ImageRef::Host => unsupported(
            "an image needs a sandbox, but this task would run unsandboxed; run `prismctl doctor` to check sandbox support on this node",
        ),
        IsolationSpec::Sandbox => Ok((Isolation::Plain, true)),
        IsolationSpec::None if config.rights.contains(Right::Unsandboxed) => {
            Ok((Isolation::Plain, false))
        }
        IsolationSpec::None => unsupported(
            "this node does not run tasks with `isolation: none`; start it with --allow unsandboxed, or remove that setting",
        ),
    }
}

/// Whether the job's tasks run without a sandbox on this node.
pub(crate) fn is_unsandboxed(config: &Config, spec: &JobSpec) -> bool {
    isolation(config, spec).is_ok_and(|(isolation, _)| !isolation.is_isolated())
}

/// Chooses the storage for a task's writes.
fn scratch_of(
    config: &Config,
    id: &RunId,
    resources: &Resources,
    isolation: Isolation,
    has_outputs: bool,
) -> Scratch {
    let memory = resources.memory.max(Limits::MIN_MEMORY);
    let bytes = match (isolation, resources.disk) {
        (Isolation::Sandboxed, Bytes(0)) if config.files_on_disk || has_outputs => {
            Scratch::DEFAULT_DISK
        }
        (Isolation::Sandboxed, Bytes(0)) => return Scratch::Memory { bytes: memory },
        (Isolation::MicroVm, Bytes(0)) => Scratch::DEFAULT_DISK,
        // Without a disk size, an unsandboxed process writes to the user's own disk without a limit.
        (_, disk) => disk,
    };
    if isolation == Isolation::MicroVm && !has_outputs {
        return Scratch::Memory { bytes };
    }
    Scratch::Disk {
        dir: scratch(&config.data_dir, id),
        bytes,
    }
}

/// Returns the host directories that a task mounts.
fn volumes(config: &Config, spec: &JobSpec) -> Result<Vec<Volume>, RuntimeError> {
    if !spec.volumes.is_empty() && !config.rights.contains(Right::HostPaths) {
        return Err(RuntimeError::Unsupported(
            "this node does not allow mounting host directories; start it with --allow host-paths, or remove `volumes`".to_owned(),
        ));
    }
    let volume = |v: &VolumeSpec| Volume {
        path: v.path.clone().into(),
        at: v.at.clone().into(),
        read_only: v.read_only,
    };
    Ok(spec.volumes.iter().map(volume).collect())
}

/// Builds a task's command, including the input that the leader sent for it.
fn command<'a>(
    job: JobId,
    spec: &'a JobSpec,
    task: &AssignedTask,
) -> Result<TaskCommand<'a>, RuntimeError> {
    let (results, chosen_params) = match spec.sweep().is_some_and(|s| s.is_aggregate(task.index)) {
        true => (task.input.as_ref(), None),
        false => (
            None,
            task.input
                .as_ref()
                .and_then(|text| serde_json::from_slice(text).ok()),
        ),
    };
    let mut command = spec
        .command_with(task.index, job, task.attempt, chosen_params.as_ref())
        .ok_or_else(|| RuntimeError::Invalid(format!("the job has no task {}", task.index)))?;
    command
        .inline_files
        .extend(results.map(|results| prism_spec::InlineFile {
            path: "results.json".to_owned(),
            content: results.to_vec(),
            mode: 0o644,
        }));
    Ok(command)
}

/// Default variables, which the image and the job may override.
fn default_env(isolation: Isolation) -> impl Iterator<Item = (&'static str, &'static str)> {
    static IS_ROOT: LazyLock<bool> = LazyLock::new(|| rustix::process::geteuid().is_root());
    let rootless = (!*IS_ROOT).then_some(&ROOTLESS_ENV);
    let in_sandbox = SANDBOX_ENV
        .iter()
        .chain(rootless)
        .filter(move |_| isolation.is_isolated());
    in_sandbox.chain(NO_CPU_BINDING_ENV).copied()
}

fn add_defaults(
    env: &mut Env,
    spec: &JobSpec,
    image_env: Vec<(String, String)>,
    isolation: Isolation,
) {
    for (name, value) in &image_env {
        // The image overrides Prism's defaults for these variables.
        let is_prism_default = [
            ("PATH", prism_spec::TASK_PATH),
            ("HOME", prism_spec::TASK_DIR),
            ("LANG", "C.UTF-8"),
        ]
        .contains(&(name, env.get(name).unwrap_or_default()));
        match is_prism_default && !spec.env.contains_key(name) {
            true => env.set(name, value),
            false => env.set_default(name, value),
        }
    }
    for (name, value) in default_env(isolation) {
        env.set_default(name, value);
    }
}

/// Builds the launch request for a task.
pub(crate) fn task(
    config: &Config,
    files: &dyn HostFiles,
    job: JobId,
    spec: &JobSpec,
    task: &AssignedTask,
    (slots, lease): (u32, Option<BootMs>),
) -> Result<Launch, RuntimeError> {
    let task_ref = TaskRef {
        job,
        index: task.index,
        attempt: task.attempt,
    };
    let id = RunId::task(task_ref);
    let (isolation, is_fallback) = isolation(config, spec)?;
    let mut command = command(job, spec, task)?;
    let (image, image_env) = image(files, spec, &mut command)?;
    let mut env = command.env;
    if is_fallback || config.inherits_worker_env && !isolation.is_isolated() {
        crate::inherited_env::inherit(&mut env);
    }
    add_defaults(&mut env, spec, image_env, isolation);
    let mut inline: Vec<InlineFile> = command
        .inline_files
        .into_iter()
        .map(|f| InlineFile {
            path: f.path,
            content: Arc::from(f.content),
            mode: f.mode,
        })
        .collect();
    let private = inputs::private(&config.data_dir, job, spec, task.index);
    inline.extend(private.map_err(|e| {
        RuntimeError::Unavailable(format!("the files of the job cannot be read: {e}"))
    })?);
    let layers = inputs::layers(&config.data_dir, job, spec, task.index);
    let volumes = volumes(config, spec)?;
    let resources = spec.resources_of(task.index);
    let is_aggregate = spec.sweep().is_some_and(|s| s.is_aggregate(task.index));
    let scratch = scratch_of(config, &id, resources, isolation, spec.has_outputs());
    Ok(Launch {
        logs: task_logs(&config.data_dir, task_ref),
        isolation,
        image,
        layers,
        volumes,
        devices: Vec::new(),
        network: None,
        service: None,
        scratch,
        program: Some(Program {
            argv: command.argv,
            env,
            cwd: command.cwd,
            stdin: false,
            tty: None,
        }),
        files: inline,
        limits: Limits {
            // The time budget of a beam (sweep trial) does not apply to the sweep's aggregate task.
            timeout: spec.timeout.filter(|_| !(spec.time_counts && is_aggregate)),
            ..Limits::new(resources, spec.pids, config.log_bytes)
        },
        hostname: hostname(spec, task.index),
        id,
        lanes: slots,
        forbids_setuid: false,
        reuses_scratch: !isolation.is_isolated() && !spec.has_outputs(),
        monitor: None,
        lease,
        workload: None,
    })
}
