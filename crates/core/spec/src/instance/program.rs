//! The main program of an instance: the spec's settings, merged with the image's by Docker's rules.

use prism_types::{ImageConfig, is_default, signal_number};
use serde::{Deserialize, Serialize};

use super::{HealthCheck, HealthProbe, HealthSchedule, InstanceSpec, KindSpec};
use crate::TASK_DIR;

const SIGTERM: i32 = 15;

/// Init programs that are recognised by path, because `init` is also a common script name.
const INIT_PATHS: &[&str] = &["/init", "/sbin/init", "/usr/sbin/init"];
/// Init programs that are recognised in any directory.
const INIT_NAMES: &[&str] = &[
    "catatonit",
    "docker-init",
    "dumb-init",
    "my_init",
    "runit-init",
    "s6-linux-init",
    "s6-svscan",
    "systemd",
    "tini",
    "tini-static",
];

/// The settings that a spec states for its main program. Unset fields come from the image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ProgramSpec {
    /// Replaces `ENTRYPOINT` and drops `CMD`.
    #[serde(skip_serializing_if = "is_default")]
    pub entrypoint: Option<Vec<String>>,
    /// Replaces `CMD`. Placeholders are not substituted.
    #[serde(skip_serializing_if = "is_default")]
    pub command: Option<Vec<String>>,
    /// Appended to `command`, or replaces `CMD` without it.
    #[serde(skip_serializing_if = "is_default")]
    pub args: Option<Vec<String>>,
    /// A user name or ID, optionally with `:GROUP`.
    #[serde(skip_serializing_if = "is_default")]
    pub user: Option<String>,
    /// Absolute working directory.
    #[serde(skip_serializing_if = "is_default")]
    pub workdir: Option<String>,
    /// The signal that asks the program to stop.
    #[serde(skip_serializing_if = "is_default")]
    pub stop_signal: Option<i32>,
    /// Whether an init runs as process 1; see [`InstanceSpec::wants_init`].
    #[serde(skip_serializing_if = "is_default")]
    pub init: Option<bool>,
    /// Set by `health: none`.
    #[serde(skip_serializing_if = "is_default")]
    pub ignore_image_health: bool,
    /// Set by `image_volumes: false`.
    #[serde(skip_serializing_if = "is_default")]
    pub ignore_image_volumes: bool,
    /// Changes the schedule of the image's `HEALTHCHECK`. Only stacks set it.
    #[serde(skip_serializing_if = "is_default")]
    pub image_health: Box<HealthSchedule>,
    /// Paths that get a volume per replica, as a `VOLUME` does. Only stacks set them.
    #[serde(skip_serializing_if = "is_default")]
    pub anonymous_volumes: Vec<String>,
}

impl ProgramSpec {
    pub(crate) fn argv_in(&self, image: &ImageConfig) -> Vec<String> {
        let mut argv = self
            .entrypoint
            .as_ref()
            .unwrap_or(&image.entrypoint)
            .clone();
        if self.entrypoint.is_none() && self.command.is_none() && self.args.is_none() {
            argv.extend_from_slice(&image.cmd);
        }
        argv.extend(self.command.iter().chain(&self.args).flatten().cloned());
        argv
    }

    pub(crate) fn user_in<'a>(&'a self, image: &'a ImageConfig) -> Option<&'a str> {
        self.user
            .as_deref()
            .or(image.user.as_deref())
            .filter(|user| !user.is_empty())
    }

    pub(crate) fn workdir_in<'a>(
        &'a self,
        image: &'a ImageConfig,
        has_upload: bool,
    ) -> Option<&'a str> {
        self.workdir
            .as_deref()
            .or(has_upload.then_some(TASK_DIR))
            .or(image.workdir.as_deref())
            .filter(|path| !path.is_empty())
    }
}

impl InstanceSpec {
    /// The settings of the main program; `None` for sandboxes, VMs and custom kinds.
    pub fn program(&self) -> Option<&ProgramSpec> {
        match &self.kind {
            KindSpec::Process(process) => Some(&process.program),
            KindSpec::Container(container) => container.program.as_ref(),
            KindSpec::Docker(docker) => Some(&docker.program),
            KindSpec::MicroVm(microvm) => microvm.container.program.as_ref(),
            KindSpec::Vm(_) | KindSpec::Custom(_) => None,
        }
    }

    /// Mutable access to [`Self::program`].
    pub fn program_mut(&mut self) -> Option<&mut ProgramSpec> {
        match &mut self.kind {
            KindSpec::Process(process) => Some(&mut process.program),
            KindSpec::Container(container) => container.program.as_mut(),
            KindSpec::Docker(docker) => Some(&mut docker.program),
            KindSpec::MicroVm(microvm) => microvm.container.program.as_mut(),
            KindSpec::Vm(_) | KindSpec::Custom(_) => None,
        }
    }

    /// The program and its arguments; empty if neither the spec nor the image has any.
    pub fn main_command(&self) -> Vec<String> {
        self.program()
            .map(|program| program.argv_in(&self.resolved.image_config))
            .unwrap_or_default()
    }

    /// The user of the main program; `None` is root.
    pub fn user(&self) -> Option<&str> {
        self.program()?.user_in(&self.resolved.image_config)
    }

    /// The working directory: the spec's, else that of the uploaded files, else the image's.
    /// `None` means `/work` for a process and `/` for an image.
    pub fn workdir(&self) -> Option<&str> {
        let has_upload = self.project.trees.iter().any(|tree| tree.at == TASK_DIR);
        self.program()?
            .workdir_in(&self.resolved.image_config, has_upload)
    }

    /// The signal that starts the grace period.
    pub fn stop_signal(&self) -> i32 {
        self.program()
            .and_then(|program| program.stop_signal)
            .or_else(|| signal_number(self.resolved.image_config.stop_signal.as_deref()?))
            .unwrap_or(SIGTERM)
    }

    /// Whether the driver adds an init as process 1. By default it does, unless the program is one.
    pub fn wants_init(&self) -> bool {
        let stated = self.program().and_then(|program| program.init);
        stated.unwrap_or_else(|| {
            self.main_command()
                .first()
                .is_none_or(|path| !is_init(path))
        })
    }

    /// The spec's health check, else the image's.
    pub fn health_check(&self) -> Option<HealthCheck> {
        if self.health.is_some() || self.program()?.ignore_image_health {
            return self.health.clone();
        }
        let check = self.resolved.image_config.health.as_ref()?;
        Some(self.program()?.image_health.applied_to(HealthCheck {
            probe: HealthProbe::Command(check.command.clone()),
            interval: check.interval,
            timeout: check.timeout,
            retries: check.retries,
            start_period: check.start_period,
            start_interval: None,
        }))
    }
}

fn is_init(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    INIT_PATHS.contains(&path) || INIT_NAMES.contains(&name)
}
