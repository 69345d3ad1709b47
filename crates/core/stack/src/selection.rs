//! Selects the services of `up SERVICE` and `run`.

use std::collections::BTreeSet;

use prism_compose::ComposeProject;

/// The named services and, unless `no_deps` is set, the enabled services that they depend on.
///
/// # Errors
/// If a name is not a service of the project.
pub fn select_services(
    project: &ComposeProject,
    names: &[String],
    no_deps: bool,
) -> Result<BTreeSet<String>, String> {
    let find = |name: &str| project.root.get_path(&["services", name]);
    if let Some(unknown) = names.iter().find(|name| find(name.as_str()).is_none()) {
        let known = Vec::from_iter(project.services().map(|(name, _)| name)).join(", ");
        return Err(format!(
            "the Compose file has no service {unknown:.200}; its services are {known}"
        ));
    }
    let mut selected = BTreeSet::new();
    let mut pending = Vec::from_iter(names.iter().map(String::as_str));
    while let Some(name) = pending.pop() {
        if let Some(service) = find(name)
            && selected.insert(name.to_owned())
            && !no_deps
        {
            pending.extend(service.entries_of("depends_on").map(|(name, _)| name));
        }
    }
    Ok(selected)
}
