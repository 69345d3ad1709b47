//! The container that runs one `RUN` instruction of a build.

use std::collections::BTreeMap;

use prism_dockerfile::{CacheMount, FileSource, RunMount, RunStep, SecretMount};
use prism_types::{Bytes, Millis};
use serde::{Deserialize, Serialize};

use super::{
    ContainerSpec, ContentMount, ContentSource, FileAccess, InstanceSpec, KindSpec, ProgramSpec,
    TmpfsMount,
};
use crate::{Attachments, ImageRef, SandboxSpec, SecretUse};

/// The same for every step, because programs write the host name into files.
const HOSTNAME: &str = "build";

/// Layers in the image store of the build's node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BuildRoot {
    /// The names of the unpacked layers, topmost first.
    pub layers: Vec<String>,
    /// Whether the host image is below them.
    pub has_host_base: bool,
}

/// A bind mount whose source is resolved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BuildBind {
    /// The tree that holds `path`.
    pub tree: BuildRoot,
    /// A file or directory, relative to the tree's root.
    pub path: String,
    /// The mount point.
    pub at: String,
    /// Writes are allowed, and discarded after the step.
    pub writable: bool,
}

/// The root and the mounts that only build steps have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BuildStepSpec {
    /// Replaces the container's image.
    pub root: BuildRoot,
    /// Bind mounts.
    pub binds: Vec<BuildBind>,
    /// Cache mounts.
    pub caches: Vec<CacheMount>,
    /// The files that new caches start with. Each has the mount point of its cache.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cache_seeds: Vec<BuildBind>,
    /// Mounts the program that downloads the URL of an `ADD`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_downloader: bool,
}

/// The files and secrets that a `RUN` instruction refers to.
#[derive(Clone, Debug, Default)]
pub struct RunInputs {
    /// The result of the previous step.
    pub root: BuildRoot,
    /// The tree of each source that a mount names.
    pub trees: Vec<(FileSource, BuildRoot)>,
    /// The namespace's secret for each ID. An ID that is missing here is the secret's name.
    pub secrets: BTreeMap<String, String>,
}

impl RunInputs {
    fn resolve(&self, from: &FileSource, path: &str, at: &str) -> Result<BuildBind, String> {
        let found = self.trees.iter().find(|(source, _)| source == from);
        let (_, tree) =
            found.ok_or_else(|| format!("the source of the mount at {at} is unknown"))?;
        Ok(BuildBind {
            tree: tree.clone(),
            path: path.to_owned(),
            at: at.to_owned(),
            writable: false,
        })
    }
}

impl InstanceSpec {
    /// A container that runs `step` once. It has the namespace, labels, limits, network rules and
    /// placement of `sandbox`, and only the secrets that the step mounts.
    ///
    /// # Errors
    /// `inputs` lacks a tree.
    pub fn for_build_step(
        sandbox: &SandboxSpec,
        step: &RunStep,
        inputs: &RunInputs,
    ) -> Result<Self, String> {
        let mut spec = Self::from(sandbox);
        spec.kind = KindSpec::Container(ContainerSpec {
            image: ImageRef::Host,
            snapshot: None,
            pids: sandbox.pids,
            program: Some(ProgramSpec {
                command: Some(step.command.clone()),
                // Naming root makes the runtime look up its home directory in the image.
                user: Some(step.user.clone().unwrap_or_else(|| "0".to_owned())),
                workdir: Some(step.workdir.clone()),
                init: Some(true),
                ..ProgramSpec::default()
            }),
        });
        spec.env = step.proxy_env.iter().chain(&step.env).cloned().collect();
        spec.attached = Attachments {
            placement: sandbox.attached.placement.clone(),
            ..Attachments::default()
        };
        if step.network {
            spec.attached.network.clone_from(&sandbox.attached.network);
        }
        spec.service.isolated = true;
        spec.grace = Some(Millis(0));
        spec.options.hostname = Some(HOSTNAME.to_owned());
        let build = spec.add_build_mounts(&step.mounts, inputs)?;
        spec.options.build = Some(Box::new(build));
        Ok(spec)
    }

    /// Set if the instance runs a step of a build.
    pub fn build_step(&self) -> Option<&BuildStepSpec> {
        self.options.build.as_deref()
    }

    /// Adds the mounts that any container can have, and returns the others.
    fn add_build_mounts(
        &mut self,
        mounts: &[RunMount],
        inputs: &RunInputs,
    ) -> Result<BuildStepSpec, String> {
        let mut build = BuildStepSpec {
            root: inputs.root.clone(),
            ..BuildStepSpec::default()
        };
        for mount in mounts {
            match mount {
                RunMount::Bind(bind) => build.binds.push(BuildBind {
                    writable: bind.writable,
                    ..inputs.resolve(&bind.from, &bind.source, &bind.target)?
                }),
                RunMount::SeededCache(cache, seed) => {
                    let seed = inputs.resolve(&seed.from, &seed.source, &cache.target)?;
                    build.cache_seeds.push(seed);
                    build.caches.push(cache.clone());
                }
                RunMount::Downloader => build.has_downloader = true,
                RunMount::Cache(cache) => build.caches.push(cache.clone()),
                RunMount::Secret(secret) => self.add_build_secret(secret, inputs),
                RunMount::Tmpfs { target, size } => self.options.tmpfs.push(TmpfsMount {
                    at: target.clone(),
                    size: size.map(Bytes),
                    exec: true,
                    ..TmpfsMount::default()
                }),
                RunMount::Script { target, contents } => self.mounts.push(ContentMount {
                    at: target.clone(),
                    source: ContentSource::Text(contents.clone()),
                    mode: Some(0o755),
                    uid: None,
                    gid: None,
                }),
            }
        }
        Ok(build)
    }

    fn add_build_secret(&mut self, secret: &SecretMount, inputs: &RunInputs) {
        self.attached.secrets.push(SecretUse {
            name: inputs.secrets.get(&secret.id).unwrap_or(&secret.id).clone(),
            env: secret.env.clone(),
            file: secret.target.clone(),
            ..SecretUse::default()
        });
        if let Some(at) = &secret.target {
            let access = FileAccess {
                mode: secret.mode,
                owner: Some((secret.uid, secret.gid)),
            };
            self.options.secret_access.insert(at.clone(), access);
        }
    }
}
