//! Finds the directories and variables that a user's Python environment or other tools need in a sandbox.
//! Never executes anything that a job file names.

use std::fs;
use std::path::{Path, PathBuf};

use prism_spec::{ImageRef, Submission, TASK_DIR};

use super::{activation, add_tree, base_packages, job_words, packages, scan, uv};
use crate::volumes::expand_home;

fn variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name)
        .filter(|value| !value.is_empty())
        .map(PathBuf::from)
}

fn interpreter(prefix: &Path) -> Option<PathBuf> {
    ["bin/python", "bin/python3"]
        .iter()
        .map(|name| prefix.join(name))
        .find(|path| path.is_file())
}

/// Whether `path` is a system directory that sandboxes already have.
fn is_system_path(path: &Path) -> bool {
    path.parent().is_none()
        || ["/usr", "/bin", "/etc"]
            .iter()
            .any(|top| path.starts_with(top))
}

/// Finds a Python environment by its directory, its interpreter, or its conda, pyenv or virtualenvwrapper name.
pub(super) fn find_named(name: &str, directory: &Path) -> Result<PathBuf, String> {
    let mut candidates = vec![directory.join(expand_home(name))];
    candidates.extend(
        candidates[0]
            .ancestors()
            .nth(2)
            .filter(|_| candidates[0].is_file())
            .map(Path::to_owned),
    );
    if !name.contains('/') && !name.starts_with('.') {
        let conda_envs =
            fs::read_to_string(expand_home("~/.conda/environments.txt")).unwrap_or_default();
        candidates.extend(
            conda_envs
                .lines()
                .map(PathBuf::from)
                .filter(|path| path.ends_with(name)),
        );
        for (root, default, subpath) in [
            ("MAMBA_ROOT_PREFIX", "~/micromamba", "envs"),
            ("PYENV_ROOT", "~/.pyenv", "versions"),
            ("WORKON_HOME", "~/.virtualenvs", ""),
        ] {
            candidates.push(
                variable(root)
                    .unwrap_or_else(|| expand_home(default))
                    .join(subpath)
                    .join(name),
            );
        }
    }
    candidates
        .iter()
        .find(|prefix| interpreter(prefix).is_some())
        .cloned()
        .ok_or_else(|| {
            let tried = Vec::from_iter(candidates.iter().map(|place| place.display().to_string())).join(", ");
            format!("python: there is no bin/python in {tried}, and conda has no environment {name}; create one with: python3 -m venv .venv")
        })
}

/// Returns this shell's active Python environment, if the job has a project or uses one of the environment's programs.
fn find_active(submission: &Submission, project: Option<&Path>) -> Option<PathBuf> {
    let on_path = || {
        let bin = std::env::split_paths(&variable("PATH")?)
            .find(|bin| bin.join("python3").is_file() || bin.join("python").is_file())?;
        if !bin.to_string_lossy().contains("pyenv/shims") {
            let is_user_install = |top: &&Path| {
                project.is_some()
                    && !is_system_path(top)
                    && packages::site_packages(top).next().is_some()
                    && !top.ends_with(".local")
                    && Some(*top) != std::env::home_dir().as_deref()
            };
            return bin.parent().filter(is_user_install).map(Path::to_owned);
        }
        Some(PathBuf::from(
            String::from_utf8(
                std::process::Command::new("pyenv")
                    .arg("prefix")
                    .output()
                    .ok()?
                    .stdout,
            )
            .ok()?
            .trim()
            .split(':')
            .next()?,
        ))
    };
    let conda_prefix = variable("CONDA_PREFIX");
    let is_base = variable("CONDA_DEFAULT_ENV").is_some_and(|name| name == Path::new("base"));
    let project_venv = project
        .into_iter()
        .flat_map(|root| [".venv", "venv"].map(|name| root.join(name)))
        .find(|venv| interpreter(venv).is_some() && (is_base || conda_prefix.is_none()));
    let prefix = variable("VIRTUAL_ENV")
        .or(project_venv)
        .or(conda_prefix)
        .or_else(on_path)
        .filter(|prefix| prefix.is_absolute() && prefix.join("bin").is_dir())?;
    let programs: std::collections::BTreeSet<String> = prism_fs::entries(&prefix.join("bin"))
        .map(|(name, _)| name)
        .collect();
    let scripts = submission
        .blobs
        .values()
        .filter(|blob| blob.len() < 64 << 10)
        .filter_map(|blob| str::from_utf8(blob).ok());
    let mut words = crate::lints::command_and_env_texts(&submission.spec)
        .map(String::as_str)
        .chain(scripts)
        .flat_map(|text| text.split(|c: char| c.is_whitespace() || ";|&(`'\"".contains(c)));
    (project.is_some() || words.any(|word| programs.contains(word))).then_some(prefix)
}

/// Returns the base installations that an environment's interpreter links to.
pub(super) fn installations(prefix: &Path) -> Vec<PathBuf> {
    let links = std::iter::successors(interpreter(prefix), |link| {
        Some(link.parent()?.join(fs::read_link(link).ok()?))
    })
    .take(40);
    let settings = fs::read_to_string(prefix.join("pyvenv.cfg")).unwrap_or_default();
    let home = settings.lines().find_map(|line| {
        Some(Path::new(line.strip_prefix("home")?.trim_start_matches([' ', '='])).join("python"))
    });
    let top = |program: PathBuf| {
        let (bin, top) = (program.parent()?, program.ancestors().nth(2)?);
        let has_library =
            prism_fs::entries(&top.join("lib")).any(|(_, dir)| dir.join("os.py").exists());
        let top = if has_library { top } else { bin };
        top.canonicalize().ok().map(|real| {
            if top.iter().any(|part| part == "..") {
                real
            } else {
                top.to_owned()
            }
        })
    };
    links.chain(home).filter_map(top).collect()
}

fn select_python(
    submission: &Submission,
    directory: &Path,
    project: Option<&Path>,
) -> Result<Option<PathBuf>, String> {
    const NOT_ON_IMAGE: &str =
        "python: a local environment cannot be combined with `image`: remove one of the two";
    let spec = &submission.spec;
    let uses_defaults = spec.image == ImageRef::Host
        && spec.isolation.is_isolated()
        && !spec.env.contains_key("PATH");
    match submission.local.python.as_deref() {
        Some("none" | "false") => Ok(None),
        Some(_) if spec.image != ImageRef::Host => Err(NOT_ON_IMAGE.to_owned()),
        Some(name) => find_named(name, directory).map(Some),
        None => Ok(uses_defaults
            .then(|| find_active(submission, project))
            .flatten()),
    }
}

/// Prepares for tasks that call an environment manager, such as uv or conda.
fn prepare_managers(
    submission: &mut Submission,
    python: Option<&Path>,
    directory: &Path,
    project: Option<&Path>,
) -> Result<(), String> {
    let words = job_words::of(submission, project);
    activation::warn_if_unselected(submission, &words, directory);
    let Some((given, prefix)) = python.zip(python.and_then(|path| path.canonicalize().ok())) else {
        return Ok(());
    };
    uv::check(
        &submission.spec,
        &words,
        &prefix,
        project.unwrap_or(directory),
    )?;
    let env = &mut submission.spec.env;
    // The environment is read-only in tasks.
    env.entry("UV_NO_SYNC".to_owned())
        .or_insert_with(|| "1".to_owned());
    if let Some(name) = &submission.local.python {
        activation::set_variables(env, name, given, directory);
    }
    Ok(())
}

/// Sets `local.environments` to the absolute directories that tasks need, and `local.searched` to
/// the variables that point to them.
pub(super) fn find(
    submission: &mut Submission,
    directory: &Path,
    project: Option<&Path>,
) -> Result<(), String> {
    let python = select_python(submission, directory, project)?;
    prepare_managers(submission, python.as_deref(), directory, project)?;
    let (mut dirs, mut variables) = (Vec::new(), Vec::<(&str, PathBuf)>::new());
    if let Some((prefix, given)) =
        python.and_then(|given| Some((given.canonicalize().ok()?, given)))
    {
        let names = packages::shebang_prefixes(&prefix)
            .into_iter()
            .chain(std::path::absolute(given));
        dirs.extend(
            names
                .filter(|name| {
                    name.is_absolute()
                        && name.iter().all(|part| part != "..")
                        && name.canonicalize().is_ok_and(|real| real == prefix)
                })
                .map(|name| PathBuf::from_iter(name.components())),
        );
        dirs.extend(installations(&prefix));
        variables.extend(
            [
                ("VIRTUAL_ENV", "pyvenv.cfg"),
                ("CONDA_PREFIX", "conda-meta"),
            ]
            .iter()
            .filter(|(_, marker)| prefix.join(marker).exists())
            .map(|(name, _)| (*name, prefix.clone())),
        );
        let python_paths = add_editable_packages(submission, &prefix, project, &mut dirs)?;
        variables.extend(python_paths.into_iter().map(|dir| ("PYTHONPATH", dir)));
        variables.push(("PATH", prefix.join("bin")));
        dirs.push(prefix);
    }
    if project.is_some()
        && variables
            .iter()
            .all(|(name, venv)| *name != "VIRTUAL_ENV" || base_packages::are_included_by(venv))
    {
        variables.extend(add_user_packages(submission, project, &mut dirs)?);
    }
    for name in &submission.local.environments {
        let dir = directory
            .join(expand_home(name))
            .canonicalize()
            .ok()
            .filter(|path| path.is_dir())
            .ok_or_else(|| format!("environments: there is no directory {name}"))?;
        variables.extend(search_path_entries(&dir));
        dirs.push(dir);
    }
    set_environments(submission, dirs);
    submission.local.search_paths = variables
        .into_iter()
        .map(|(name, dir)| (name, dir.display().to_string()))
        .collect();
    Ok(())
}

/// Stores in `local.environments` those directories that tasks cannot already see.
fn set_environments(submission: &mut Submission, mut dirs: Vec<PathBuf>) {
    dirs.sort();
    dirs.dedup_by(|inner, outer| inner.starts_with(outer));
    dirs.retain(|dir| {
        !is_system_path(dir)
            && !submission
                .spec
                .volume_mount_paths()
                .any(|at| dir.starts_with(at) || Path::new(at).starts_with(dir))
    });
    if !dirs.is_empty() {
        submission.spec.env.insert(
            prism_spec::PACKAGES_VARIABLE.to_owned(),
            packages::digest(&dirs),
        );
    }
    submission.local.environments = dirs.iter().map(|dir| dir.display().to_string()).collect();
}

/// Adds the packages from `pip install --user`. Returns the variables that point to them.
fn add_user_packages(
    submission: &mut Submission,
    project: Option<&Path>,
    dirs: &mut Vec<PathBuf>,
) -> Result<Vec<(&'static str, PathBuf)>, String> {
    let (spec, base) = (&submission.spec, expand_home("~/.local"));
    let uses_defaults = submission.local.python.is_none()
        && spec.image == ImageRef::Host
        && spec.isolation.is_isolated();
    if !uses_defaults || packages::site_packages(&base).next().is_none() {
        return Ok(Vec::new());
    }
    let bin = Some(base.join("bin")).filter(|bin| bin.is_dir());
    dirs.extend(packages::site_packages(&base).chain(bin.clone()));
    let python_paths = add_editable_packages(submission, &base, project, dirs)?;
    let variables = python_paths.into_iter().map(|dir| ("PYTHONPATH", dir));
    Ok(variables
        .chain(bin.map(|bin| ("PATH", bin)))
        .chain([("PYTHONUSERBASE", base)])
        .collect())
}

/// Uploads the current source of editable packages, like the project's. Returns their `PYTHONPATH` entries.
fn add_editable_packages(
    submission: &mut Submission,
    prefix: &Path,
    project: Option<&Path>,
    dirs: &mut Vec<PathBuf>,
) -> Result<Vec<PathBuf>, String> {
    let (all, mut python_paths) = (packages::editable(prefix), Vec::new());
    for packages::EditablePackage { dir, package } in &all {
        let n = submission.spec.project.trees.len();
        let spec = &submission.spec;
        if let Some(subpath) = project
            .and_then(|root| dir.strip_prefix(root).ok())
            .filter(|_| package.is_empty())
        {
            python_paths.push(Path::new(TASK_DIR).join(subpath));
        } else if spec.isolation.is_isolated()
            && !spec.volume_mount_paths().any(|at| dir.starts_with(at))
        {
            let manifest =
                scan::sources(dir).map_err(|e| format!("python: an editable package: {e}"))?;
            add_tree(
                submission,
                dir,
                manifest,
                format!("/editable/{n}/{package}").trim_end_matches('/'),
            );
            python_paths.push(format!("/editable/{n}").into());
        }
    }
    // Other kinds of editable install work only at their original path.
    let others = crate::environment::editable_sources(prefix)
        .into_iter()
        .flat_map(fs::canonicalize);
    for source in others.filter(|source| !all.iter().any(|known| known.dir.starts_with(source))) {
        match project
            .and_then(|root| source.strip_prefix(root).ok())
            .filter(|_| !source.starts_with(prefix))
        {
            Some(subpath) => python_paths.push(Path::new(TASK_DIR).join(subpath)),
            None => dirs.push(source),
        }
    }
    Ok(python_paths)
}

/// Returns the search path entries for a directory, based on its contents.
fn search_path_entries(dir: &Path) -> Vec<(&'static str, PathBuf)> {
    let subpath = [
        ("PATH", "bin"),
        ("PATH", ".bin"),
        ("NODE_PATH", "lib/node_modules"),
    ]
    .map(|(name, subpath)| (name, dir.join(subpath)));
    let mut variables: Vec<_> = subpath
        .into_iter()
        .filter(|(_, path)| path.is_dir())
        .collect();
    variables.extend(
        dir.ends_with("node_modules")
            .then(|| ("NODE_PATH", dir.to_owned())),
    );
    if dir.ends_with("bin") {
        variables.push(("PATH", dir.to_owned()));
    }
    if interpreter(dir).is_none() && packages::site_packages(dir).next().is_some() {
        variables.push(("PYTHONUSERBASE", dir.to_owned()));
    }
    if prism_fs::entries(dir).any(|(_, package)| package.join("DESCRIPTION").exists()) {
        variables.push(("R_LIBS", dir.to_owned()));
    }
    if prism_fs::entries(dir).any(|(name, _)| name.ends_with("-library")) {
        variables.push(("R_LIBS_USER", dir.join("%p-library/%v")));
    }
    if dir.ends_with(".julia") || dir.join("registries").is_dir() {
        // Julia writes to the first depot. An empty entry stands for its default depots.
        variables.extend(
            ["/tmp/julia".into(), dir.to_owned(), PathBuf::new()]
                .map(|depot| ("JULIA_DEPOT_PATH", depot)),
        );
    }
    variables
}
