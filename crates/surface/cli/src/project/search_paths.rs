//! Adapts `PATH`, `PYTHONPATH` and similar variables for tasks.

use std::path::Path;

use prism_spec::{JobSpec, Submission, TASK_DIR, TASK_PATH};

use super::scan;

/// Has the variables that were just set lead to the project and the environments.
pub fn adapt(Submission { spec, local, .. }: &mut Submission, is_new: impl Fn(&str) -> bool) {
    if let Some(root) = &local.project {
        lead_into_copy(spec, Path::new(root));
    }
    for (name, first) in local.searched.iter().rev().filter(|(name, _)| is_new(name)) {
        let rest = spec
            .env
            .get(*name)
            .map(String::as_str)
            .or((*name == "PATH").then_some(TASK_PATH));
        let is_list = !matches!(*name, "VIRTUAL_ENV" | "CONDA_PREFIX" | "PYTHONUSERBASE");
        let value = rest
            .filter(|_| is_list)
            .map_or_else(|| first.clone(), |rest| format!("{first}:{rest}"));
        spec.env.insert((*name).to_owned(), value);
    }
}

/// Search paths that lead into the project lead into each task's copy.
fn lead_into_copy(spec: &mut JobSpec, root: &Path) {
    const SEARCHED: [&str; 5] = [
        "JULIA_LOAD_PATH",
        "LD_LIBRARY_PATH",
        "NODE_PATH",
        "PERL5LIB",
        "PYTHONPATH",
    ];
    let copied = |entry: &str| {
        let within = Path::new(entry).strip_prefix(root).ok()?.to_str()?;
        (within.is_empty() || scan::has(root, within)).then(|| format!("{TASK_DIR}/{within}"))
    };
    for (_, list) in spec
        .env
        .iter_mut()
        .filter(|(name, _)| SEARCHED.contains(&name.as_str()))
    {
        *list = Vec::from_iter(
            list.split(':')
                .map(|entry| copied(entry).unwrap_or_else(|| entry.to_owned())),
        )
        .join(":");
    }
}
