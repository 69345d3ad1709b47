//! Finds the directories and variables that a user's Python environment or other tools need in a sandbox.
//! Never executes anything that a job file names.

use std::fs;
use std::path::{Path, PathBuf};

use prism_spec::{ImageRef, Submission, TASK_DIR};

use super::{activation, add_tree, job_words, packages, scan, uv};
use crate::volumes::with_home;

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

/// Sandboxes have these of their machine.
fn is_of_system(path: &Path) -> bool {
    path.parent().is_none()
        || ["/usr", "/bin", "/etc"]
            .iter()
            .any(|top| path.starts_with(top))
}

/// By its folder, its interpreter, or the name that conda, pyenv or virtualenvwrapper know it by.
pub(super) fn named(name: &str, directory: &Path) -> Result<PathBuf, String> {
    let mut places = vec![directory.join(with_home(name))];
    places.extend(
        places[0]
            .ancestors()
            .nth(2)
            .filter(|_| places[0].is_file())
            .map(Path::to_owned),
    );
    if !name.contains('/') && !name.starts_with('.') {
        let of_conda =
            fs::read_to_string(with_home("~/.conda/environments.txt")).unwrap_or_default();
        places.extend(
            of_conda
                .lines()
                .map(PathBuf::from)
                .filter(|path| path.ends_with(name)),
        );
        for (root, usual, within) in [
            ("MAMBA_ROOT_PREFIX", "~/micromamba", "envs"),
            ("PYENV_ROOT", "~/.pyenv", "versions"),
            ("WORKON_HOME", "~/.virtualenvs", ""),
        ] {
            places.push(
                variable(root)
                    .unwrap_or_else(|| with_home(usual))
                    .join(within)
                    .join(name),
            );
        }
    }
    places
        .iter()
        .find(|prefix| interpreter(prefix).is_some())
        .cloned()
        .ok_or_else(|| {
            let looked = Vec::from_iter(places.iter().map(|place| place.display().to_string())).join(", ");
            format!("python: there is no bin/python in {looked}, and conda has no environment {name}; create one with: python3 -m venv .venv")
        })
}

/// The one that `python` means in this shell, if the job has a project or names one of its programs.
fn active(submission: &Submission, project: Option<&Path>) -> Option<PathBuf> {
    let on_path = || {
        let bin = std::env::split_paths(&variable("PATH")?)
            .find(|bin| bin.join("python3").is_file() || bin.join("python").is_file())?;
        if !bin.to_string_lossy().contains("pyenv/shims") {
            let is_own = |top: &&Path| {
                project.is_some()
                    && !is_of_system(top)
                    && packages::sites(top).next().is_some()
                    && !top.ends_with(".local")
                    && Some(*top) != std::env::home_dir().as_deref()
            };
            return bin.parent().filter(is_own).map(Path::to_owned);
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
    let of_conda = variable("CONDA_PREFIX");
    let is_base = variable("CONDA_DEFAULT_ENV").is_some_and(|name| name == Path::new("base"));
    let beside = project
        .into_iter()
        .flat_map(|root| [".venv", "venv"].map(|name| root.join(name)))
        .find(|venv| interpreter(venv).is_some() && (is_base || of_conda.is_none()));
    let prefix = variable("VIRTUAL_ENV")
        .or(beside)
        .or(of_conda)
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
    let mut words = crate::lints::texts(&submission.spec)
        .map(String::as_str)
        .chain(scripts)
        .flat_map(|text| text.split(|c: char| c.is_whitespace() || ";|&(`'\"".contains(c)));
    (project.is_some() || words.any(|word| programs.contains(word))).then_some(prefix)
}

/// The installations that an environment's interpreter leads through.
fn installations(prefix: &Path) -> Vec<PathBuf> {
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

fn chosen(
    submission: &Submission,
    directory: &Path,
    project: Option<&Path>,
) -> Result<Option<PathBuf>, String> {
    const NOT_ON_IMAGE: &str =
        "python: a local environment cannot be combined with `image`: remove one of the two";
    let spec = &submission.spec;
    let is_usual = spec.image == ImageRef::Host
        && spec.isolation.is_isolated()
        && !spec.env.contains_key("PATH");
    match submission.local.python.as_deref() {
        Some("none" | "false") => Ok(None),
        Some(_) if spec.image != ImageRef::Host => Err(NOT_ON_IMAGE.to_owned()),
        Some(name) => named(name, directory).map(Some),
        None => Ok(is_usual.then(|| active(submission, project)).flatten()),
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

/// Makes `local.environments` the absolute folders that tasks need, and `local.searched` the variables that lead to them.
pub(super) fn find(
    submission: &mut Submission,
    directory: &Path,
    project: Option<&Path>,
) -> Result<(), String> {
    let python = chosen(submission, directory, project)?;
    prepare_managers(submission, python.as_deref(), directory, project)?;
    let (mut folders, mut lists) = (Vec::new(), Vec::<(&str, PathBuf)>::new());
    if let Some((prefix, given)) =
        python.and_then(|given| Some((given.canonicalize().ok()?, given)))
    {
        let names = packages::named_by_scripts(&prefix)
            .into_iter()
            .chain(std::path::absolute(given));
        folders.extend(
            names
                .filter(|name| {
                    name.is_absolute()
                        && name.iter().all(|part| part != "..")
                        && name.canonicalize().is_ok_and(|real| real == prefix)
                })
                .map(|name| PathBuf::from_iter(name.components())),
        );
        folders.extend(installations(&prefix));
        lists.extend(
            [
                ("VIRTUAL_ENV", "pyvenv.cfg"),
                ("CONDA_PREFIX", "conda-meta"),
            ]
            .iter()
            .filter(|(_, mark)| prefix.join(mark).exists())
            .map(|(name, _)| (*name, prefix.clone())),
        );
        let searched = bring_editable(submission, &prefix, project, &mut folders)?;
        lists.extend(searched.into_iter().map(|folder| ("PYTHONPATH", folder)));
        lists.push(("PATH", prefix.join("bin")));
        folders.push(prefix);
    }
    if project.is_some()
        && lists.iter().all(|(name, venv)| {
            *name != "VIRTUAL_ENV"
                || fs::read_to_string(venv.join("pyvenv.cfg"))
                    .is_ok_and(|text| text.contains("site-packages = true"))
        })
    {
        lists.extend(bring_of_user(submission, project, &mut folders)?);
    }
    for name in &submission.local.environments {
        let folder = directory
            .join(with_home(name))
            .canonicalize()
            .ok()
            .filter(|path| path.is_dir())
            .ok_or_else(|| format!("environments: there is no directory {name}"))?;
        lists.extend(leading_to(&folder));
        folders.push(folder);
    }
    show(submission, folders);
    submission.local.searched = lists
        .into_iter()
        .map(|(name, folder)| (name, folder.display().to_string()))
        .collect();
    Ok(())
}

/// Those of these folders that tasks do not have anyway.
fn show(submission: &mut Submission, mut folders: Vec<PathBuf>) {
    folders.sort();
    folders.dedup_by(|inner, outer| inner.starts_with(outer));
    folders.retain(|folder| {
        !is_of_system(folder)
            && !submission
                .spec
                .volume_mount_paths()
                .any(|at| folder.starts_with(at) || Path::new(at).starts_with(folder))
    });
    if !folders.is_empty() {
        submission.spec.env.insert(
            prism_spec::PACKAGES_VARIABLE.to_owned(),
            packages::digest(&folders),
        );
    }
    submission.local.environments = folders
        .iter()
        .map(|folder| folder.display().to_string())
        .collect();
}

/// What `pip install --user` has brought; answers the variables that lead to it.
fn bring_of_user(
    submission: &mut Submission,
    project: Option<&Path>,
    folders: &mut Vec<PathBuf>,
) -> Result<Vec<(&'static str, PathBuf)>, String> {
    let (spec, base) = (&submission.spec, with_home("~/.local"));
    let is_usual = submission.local.python.is_none()
        && spec.image == ImageRef::Host
        && spec.isolation.is_isolated();
    if !is_usual || packages::sites(&base).next().is_none() {
        return Ok(Vec::new());
    }
    let bin = Some(base.join("bin")).filter(|bin| bin.is_dir());
    folders.extend(packages::sites(&base).chain(bin.clone()));
    let searched = bring_editable(submission, &base, project, folders)?;
    let lists = searched.into_iter().map(|folder| ("PYTHONPATH", folder));
    Ok(lists
        .chain(bin.map(|bin| ("PATH", bin)))
        .chain([("PYTHONUSERBASE", base)])
        .collect())
}

/// Editable packages are code, so tasks get them as they are now, like the project. Answers where Python is to look for them.
fn bring_editable(
    submission: &mut Submission,
    prefix: &Path,
    project: Option<&Path>,
    folders: &mut Vec<PathBuf>,
) -> Result<Vec<PathBuf>, String> {
    let (all, mut searched) = (packages::editable(prefix), Vec::new());
    for packages::EditablePackage { folder, package } in &all {
        let n = submission.spec.project.trees.len();
        let spec = &submission.spec;
        if let Some(within) = project
            .and_then(|root| folder.strip_prefix(root).ok())
            .filter(|_| package.is_empty())
        {
            searched.push(Path::new(TASK_DIR).join(within));
        } else if spec.isolation.is_isolated()
            && !spec.volume_mount_paths().any(|at| folder.starts_with(at))
        {
            let manifest =
                scan::sources(folder).map_err(|e| format!("python: an editable package: {e}"))?;
            add_tree(
                submission,
                folder,
                manifest,
                format!("/editable/{n}/{package}").trim_end_matches('/'),
            );
            searched.push(format!("/editable/{n}").into());
        }
    }
    // Other ways of installing find their files only where they are.
    let others = crate::environment::editable_sources(prefix)
        .into_iter()
        .flat_map(fs::canonicalize);
    for source in others.filter(|source| !all.iter().any(|known| known.folder.starts_with(source)))
    {
        match project
            .and_then(|root| source.strip_prefix(root).ok())
            .filter(|_| !source.starts_with(prefix))
        {
            Some(within) => searched.push(Path::new(TASK_DIR).join(within)),
            None => folders.push(source),
        }
    }
    Ok(searched)
}

/// The search paths in which a folder belongs, by what it holds.
fn leading_to(folder: &Path) -> Vec<(&'static str, PathBuf)> {
    let within = [
        ("PATH", "bin"),
        ("PATH", ".bin"),
        ("NODE_PATH", "lib/node_modules"),
    ]
    .map(|(name, within)| (name, folder.join(within)));
    let mut lists: Vec<_> = within
        .into_iter()
        .filter(|(_, path)| path.is_dir())
        .collect();
    lists.extend(
        folder
            .ends_with("node_modules")
            .then(|| ("NODE_PATH", folder.to_owned())),
    );
    if folder.ends_with("bin") {
        lists.push(("PATH", folder.to_owned()));
    }
    if interpreter(folder).is_none() && packages::sites(folder).next().is_some() {
        lists.push(("PYTHONUSERBASE", folder.to_owned()));
    }
    if prism_fs::entries(folder).any(|(_, package)| package.join("DESCRIPTION").exists()) {
        lists.push(("R_LIBS", folder.to_owned()));
    }
    if prism_fs::entries(folder).any(|(name, _)| name.ends_with("-library")) {
        lists.push(("R_LIBS_USER", folder.join("%p-library/%v")));
    }
    if folder.ends_with(".julia") || folder.join("registries").is_dir() {
        // Julia writes to the first, and an empty entry stands for its own.
        lists.extend(
            ["/tmp/julia".into(), folder.to_owned(), PathBuf::new()]
                .map(|depot| ("JULIA_DEPOT_PATH", depot)),
        );
    }
    lists
}
