//! Compiles uploaded Python environments and the agent SDK once, because Python cannot cache
//! bytecode in a read-only mount.
//!
//! The user's interpreter compiles in a sandbox of its own, in the background. The result is a copy
//! of each directory, made of hard links and the new `__pycache__` files, which later runs mount
//! instead. The interpreter could write any bytecode, so the copy's key covers the namespace and
//! everything in that sandbox. Only work that would run the same interpreter gets its output.

mod compiler;
pub(crate) mod layer;
mod sandbox;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use prism_runtime::{Image, Volume};
use prism_spec::{
    ImageRef, InstanceSpec, IsolationSpec, JobSpec, KindSpec, Project, TASK_DIR, TASK_PATH,
};
use prism_types::{Id, Name};
use serde::Serialize;

use super::{owner_dir, store};
use crate::session::WorkerShared;

pub(crate) use compiler::BytecodeCompiler;

const DEFAULT_INTERPRETER: &str = "python3";
/// Editable packages change with every submission, so they stay out of the key.
const EDITABLE_DIR: &str = "/editable";

/// A read-only mount whose files never change.
#[derive(Clone, Debug, Serialize)]
struct FixedMount {
    #[serde(skip)]
    path: PathBuf,
    at: PathBuf,
    /// Identifies the files.
    digest: String,
}

/// Everything that can influence the bytecode. Its digest is the key of the result.
#[derive(Clone, Debug, Serialize)]
struct CompilerInputs {
    /// The directories to compile.
    targets: Vec<FixedMount>,
    /// Other directories that the interpreter needs.
    context: Vec<FixedMount>,
    image: Image,
    interpreter: String,
    search_path: String,
    /// Changes when the host gets another Python.
    host_programs: Vec<SystemTime>,
}

impl CompilerInputs {
    /// The index of the first target with the same files. An environment can have several paths.
    fn first_alias(&self, index: usize) -> usize {
        let is_same = |other: &FixedMount| other.digest == self.targets[index].digest;
        self.targets.iter().position(is_same).unwrap_or(index)
    }
}

/// Replaces a mount's source once its compiled copy exists.
#[derive(Debug)]
pub(crate) struct CompiledMount {
    original: FixedMount,
    compiled: PathBuf,
}

impl CompiledMount {
    pub(crate) fn apply(&self, volumes: &mut [Volume]) {
        let original = &self.original;
        let is_original = |it: &&mut Volume| it.at == original.at && it.path == original.path;
        if let Some(volume) = volumes.iter_mut().find(is_original)
            && volume.read_only
            && self.compiled.is_dir()
        {
            volume.path.clone_from(&self.compiled);
        }
    }
}

/// The work that mounts the compiled directories.
struct BytecodeUser<'a> {
    id: Id,
    namespace: &'a Name,
    image: &'a ImageRef,
    env: &'a BTreeMap<String, String>,
    interpreter: &'a str,
}

/// Starts compiling a job's environments, unless that is done. Blocks.
pub(super) fn stage_job(
    shared: &WorkerShared,
    id: Id,
    spec: &JobSpec,
    volumes: &[Volume],
) -> Vec<CompiledMount> {
    // A job that asks for a microVM does not trust its interpreter in a sandbox.
    if spec.isolation != IsolationSpec::Sandbox {
        return Vec::new();
    }
    let user = BytecodeUser {
        id,
        namespace: &spec.namespace,
        image: &spec.image,
        env: &spec.env,
        interpreter: DEFAULT_INTERPRETER,
    };
    user.request(shared, environments(&spec.project, volumes), &[], true)
}

/// Whether [`stage_instance`] may find anything to compile.
pub(crate) fn applies_to(spec: &InstanceSpec) -> bool {
    matches!(spec.kind, KindSpec::Process(_) | KindSpec::Container(_))
        && (spec.project.trees.iter().any(|tree| tree.at != TASK_DIR)
            || spec.agent.is_some() && runs_python(&spec.main_command()))
}

/// Starts compiling an instance's environments, and the SDK that it mounts at `sdk_at`. Blocks.
pub(crate) fn stage_instance(
    shared: &WorkerShared,
    id: Id,
    spec: &InstanceSpec,
    (volumes, sdk_at): (&[Volume], &str),
) -> Vec<CompiledMount> {
    let command = spec.main_command();
    let program = command.first().filter(|it| is_interpreter(it));
    let user = BytecodeUser {
        id,
        namespace: &spec.namespace,
        image: spec.image(),
        env: &spec.env,
        interpreter: program.map_or(DEFAULT_INTERPRETER, String::as_str),
    };
    let environments = environments(&spec.project, volumes);
    let imports_sdk = spec.agent.is_some() && (!environments.is_empty() || runs_python(&command));
    // The host adds the SDK last, and names its directory after the files.
    let sdk = volumes.iter().rfind(|it| it.at == Path::new(sdk_at));
    let sdk = sdk.filter(|_| imports_sdk).and_then(|volume| {
        let version = volume.path.file_name()?.to_str()?;
        Some(fixed_mount(volume, version))
    });
    let mut mounts = user.request(shared, Vec::from_iter(sdk), &environments, false);
    mounts.extend(user.request(shared, environments, &[], false));
    mounts
}

/// Whether `program` is a Python that exists without the working directory.
fn is_interpreter(program: &str) -> bool {
    match program.rsplit_once('/') {
        Some((dir, name)) => {
            name.starts_with("python")
                && dir.starts_with('/')
                && !Path::new(dir).starts_with(TASK_DIR)
        }
        None => program.starts_with("python"),
    }
}

fn runs_python(command: &[String]) -> bool {
    let is_python = |word: &String| word.contains("python") || word.ends_with(".py");
    command.iter().any(is_python)
}

fn fixed_mount(volume: &Volume, digest: &str) -> FixedMount {
    FixedMount {
        path: volume.path.clone(),
        at: volume.at.clone(),
        digest: digest.to_owned(),
    }
}

/// The mounts of the uploaded trees that hold an interpreter or its packages.
fn environments(project: &Project, volumes: &[Volume]) -> Vec<FixedMount> {
    let mut found = Vec::new();
    for tree in &project.trees {
        let is_tree = |volume: &&Volume| {
            let mut parts = volume.path.iter().rev();
            volume.at == Path::new(&tree.at) && parts.nth(2) == Some(tree.sha256.as_ref())
        };
        let volume = volumes.iter().rfind(is_tree).filter(|it| holds_python(it));
        found.extend(volume.map(|volume| fixed_mount(volume, &tree.sha256)));
    }
    found
}

fn holds_python(volume: &Volume) -> bool {
    let lib = volume.path.join("lib");
    let is_library =
        |(name, _): (String, _)| name.starts_with("python") || name.starts_with("pypy");
    !volume.at.starts_with(EDITABLE_DIR)
        && (volume.at.ends_with("site-packages")
            || layer::is_real_dir(&lib) && prism_fs::entries(&lib).any(is_library))
}

impl BytecodeUser<'_> {
    /// Never fails, because the work also runs without bytecode.
    fn request(
        &self,
        shared: &WorkerShared,
        targets: Vec<FixedMount>,
        context: &[FixedMount],
        may_wait: bool,
    ) -> Vec<CompiledMount> {
        if targets.is_empty() {
            return Vec::new();
        }
        self.inputs(shared, targets, context)
            .and_then(|inputs| self.hold(shared, inputs, may_wait))
            .inspect_err(|error| tracing::warn!(owner = %self.id, %error, "cannot cache Python bytecode; each run compiles its imports"))
            .unwrap_or_default()
    }

    fn inputs(
        &self,
        shared: &WorkerShared,
        targets: Vec<FixedMount>,
        context: &[FixedMount],
    ) -> io::Result<CompilerInputs> {
        let (mut image, mut search_path) = (Image::Host, self.env.get("PATH").cloned());
        if let ImageRef::Named(name) = self.image {
            let found = shared.files.image(name).map_err(io::Error::other)?;
            let own_path = found.env.into_iter().find(|(name, _)| name == "PATH");
            search_path = search_path.or(own_path.map(|(_, value)| value));
            image = Image::from_layers(found.layers, found.has_host_base);
        }
        let host_dirs = ["/usr/bin", "/usr/local/bin"].into_iter();
        let host_programs = host_dirs
            .filter(|_| image.has_host_base())
            .flat_map(|dir| Path::new(dir).metadata()?.modified())
            .collect();
        Ok(CompilerInputs {
            targets,
            context: context.to_vec(),
            image,
            interpreter: self.interpreter.to_owned(),
            search_path: search_path.unwrap_or_else(|| TASK_PATH.to_owned()),
            host_programs,
        })
    }

    fn hold(
        &self,
        shared: &WorkerShared,
        inputs: CompilerInputs,
        may_wait: bool,
    ) -> io::Result<Vec<CompiledMount>> {
        let (key, _) = prism_objects::sha256_of(&serde_json::to_vec(&inputs)?[..])?;
        let holder = owner_dir(&shared.config, self.id).join("bytecode");
        let scope = store(&shared.config).scope(self.namespace.as_str())?;
        let entry = layer::CacheEntry(scope.hold_bytecode(&key, &holder)?);
        let targets = inputs.targets.iter().enumerate();
        let mounts = Vec::from_iter(targets.map(|(index, target)| CompiledMount {
            original: target.clone(),
            compiled: entry.copy_of(inputs.first_alias(index)),
        }));
        if entry.is_due() {
            shared.bytecode.request(entry, inputs, may_wait);
        }
        Ok(mounts)
    }
}
