//! Tells the user how a rollback differs from an app's settings, which it never changes.

use prism_state::{RevisionRecord, State, WorkloadRecord};

/// The warnings for a rollback of `workload` to `target`. Empty unless that is an app's main workload.
pub(crate) fn rollback_warnings(
    state: &State,
    workload: &WorkloadRecord,
    target: &RevisionRecord,
) -> Vec<String> {
    let is_main = state
        .app_of(workload)
        .is_some_and(|app| app.name == workload.name);
    let Some(current) = state.workload_spec(workload.id).filter(|_| is_main) else {
        return Vec::new();
    };
    let mut warnings = Vec::from_iter(state.rollback_companions(workload, target).iter().map(
        |(process, revision)| match revision {
            Some(revision) => format!(
                "Workload {} returns to revision {} too.",
                process.name, revision.number
            ),
            None => format!(
                "Workload {} is removed, because it has not run this code.",
                process.name
            ),
        },
    ));
    // The code brings its own image and port, and secrets have a warning of their own.
    let is_setting = |field: &String| {
        !["image", "env.PORT"].contains(&field.as_str())
            && !["image.", "labels.deploy/", "secrets."]
                .iter()
                .any(|it| field.starts_with(it))
    };
    let returning = state.rollback_spec(workload, target);
    let changes = current
        .changed_fields(returning.as_ref().unwrap_or(&target.spec))
        .into_iter();
    let fields = Vec::from_iter(changes.map(|it| it.field).filter(is_setting));
    if !fields.is_empty() {
        warnings.push(format!(
            "Revision {} has earlier values of {}. The app's settings stay as they are, and its next change applies them again.",
            target.number,
            fields.join(", ")
        ));
    }
    warnings
}
