//! Converts instance specs and commands to runtime requests.

use std::path::Path;
use std::sync::LazyLock;

use prism_driver::{DriverError, DriverResult, ExecCommand, StagedInstance};
use prism_runtime::{Image, Isolation, Launch, Limits, Program, Scratch, TOOLS};
use prism_spec::{ImageRef, InstanceSpec, KindSpec, TASK_DIR, TASK_PATH, of_its_share};
use prism_types::{
    Bytes, DISK_VARIABLE, Env, GRACE, GRACE_VARIABLE, InstanceId, RunId, grace_text, split_user,
};

use crate::NativeHost;
use crate::disks::disk_limit;

/// A git installed in `/usr/local` ignores `/etc/gitconfig`, where a sandbox lets its users share
/// repositories.
static HAS_LOCAL_GIT: LazyLock<bool> = LazyLock::new(|| {
    Path::new("/usr/local/bin/git").exists() && !Path::new("/usr/local/etc/gitconfig").exists()
});

impl NativeHost {
    /// Returns the launch request and its image as `name@digest`. The disk holds changes on top of
    /// that exact image, and the name may be reassigned.
    pub(crate) fn build_launch(
        &self,
        id: InstanceId,
        spec: &InstanceSpec,
        staged: StagedInstance,
    ) -> DriverResult<(Launch, Option<ImageRef>)> {
        let (program, pids) = self.main_program(spec, &staged)?;
        let (image, pinned_image) = match staged.image.as_ref().unwrap_or(spec.image()) {
            ImageRef::Host => (Image::Host, None),
            ImageRef::Named(name) => {
                let found = self.files.image(name)?;
                let name = name.split('@').next().unwrap_or(name);
                let pinned = ImageRef::Named(format!("{name}@{}", found.digest));
                (Image::Layers(found.layers), Some(pinned))
            }
        };
        let limits = Limits::new(&spec.resources, pids, staged.logs.max_bytes);
        let scratch = match self.config.in_memory {
            true => Scratch::Memory {
                bytes: disk_limit(spec).min(Bytes(limits.memory.0 / 2)),
            },
            false => Scratch::Disk {
                dir: self.scratch_dir(id),
                bytes: disk_limit(spec),
            },
        };
        let launch = Launch {
            id: RunId::sandbox(id),
            isolation: Isolation::Sandboxed,
            image,
            layers: staged.layers,
            volumes: staged.volumes,
            devices: staged.devices,
            network: staged.network,
            scratch,
            program,
            files: Vec::new(),
            limits,
            hostname: spec
                .name
                .as_ref()
                .map_or_else(|| "sandbox".to_owned(), ToString::to_string),
            logs: staged.logs.dir,
            lanes: 0,
            lease: None,
        };
        Ok((launch, pinned_image))
    }

    /// The main program, if any, and the process limit.
    fn main_program(
        &self,
        spec: &InstanceSpec,
        staged: &StagedInstance,
    ) -> DriverResult<(Option<Program>, u32)> {
        match &spec.kind {
            KindSpec::Container(container) => Ok((None, container.pids)),
            KindSpec::Process(process) if self.runtime.supports_workloads() => {
                // The supervisor reads this variable when it shuts down.
                let grace = grace_text(spec.grace.unwrap_or(GRACE));
                let command = ExecCommand {
                    env: vec![(GRACE_VARIABLE.to_owned(), grace)],
                    staged_env: staged.env.clone(),
                    ..ExecCommand::new(String::new(), process.command.clone(), staged.logs.clone())
                };
                Ok((Some(self.build_program(spec, command)?), process.pids))
            }
            other => Err(DriverError::Unsupported(format!(
                "this node's supervisor cannot run the kind {:?}",
                other.name()
            ))),
        }
    }

    /// Variables take effect in this order: defaults, image, spec, staged, command.
    pub(crate) fn build_program(
        &self,
        spec: &InstanceSpec,
        command: ExecCommand,
    ) -> DriverResult<Program> {
        let mut env = Env::from_iter([
            ("PATH", TASK_PATH),
            ("HOME", "/root"),
            ("USER", "root"),
            ("LANG", "C.UTF-8"),
            ("PYTHONUNBUFFERED", "1"),
        ]);
        let disk = spec.resources.disk.0;
        env.extend(of_its_share(spec.resources.cpu));
        env.extend((disk > 0).then_some((DISK_VARIABLE, disk)));
        match command.image.as_ref().unwrap_or(spec.image()) {
            ImageRef::Named(name) => env.extend(self.files.image(name)?.env),
            ImageRef::Host if *HAS_LOCAL_GIT => env.set("GIT_CONFIG_SYSTEM", "/etc/gitconfig"),
            ImageRef::Host => {}
        }
        if split_user(&command.argv).0.is_some() {
            // The runtime looks these up inside the sandbox.
            env.remove("HOME");
            env.remove("USER");
        }
        env.extend(&spec.env);
        command.staged_env.apply_to(&mut env);
        env.extend(command.env);
        if let Some(path) = env.get("PATH")
            && !path.split(':').any(|dir| dir == TOOLS)
        {
            env.set("PATH", format!("{TOOLS}:{path}"));
        }
        if command.tty.is_some() {
            env.set_default("TERM", "xterm");
        }
        let workdir = match &spec.kind {
            KindSpec::Process(process) => process.workdir.as_deref(),
            _ => None,
        };
        Ok(Program {
            argv: command.argv,
            env,
            cwd: command
                .cwd
                .unwrap_or_else(|| workdir.unwrap_or(TASK_DIR).to_owned()),
            stdin: command.stdin,
            tty: command.tty,
        })
    }
}
