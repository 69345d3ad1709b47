//! Reports which job each name in `after` or `inputs` selected.

use prism_api::{JobInputView, JobView, SelectedJobView};
use prism_spec::after_target;

use crate::output::human;

/// The `after` entries of a job, with the ID that each name selected.
pub(super) fn describe(job: &JobView) -> String {
    let entries = job.after.iter().map(|entry| {
        let mut selected = job.after_jobs.iter().flatten();
        match selected.find(|selected| selected.name == after_target(entry)) {
            Some(selected) => format!("{entry} ({})", selected.id),
            None => entry.clone(),
        }
    });
    entries.collect::<Vec<_>>().join(", ")
}

/// An input's mount path, and the job or beam whose outputs are there.
pub(super) fn describe_input(input: &JobInputView) -> String {
    let beam = (input.trial).map_or_else(String::new, |index| format!("beam {index} of "));
    format!("{} from {beam}{} ({})", input.at, input.name, input.id)
}

/// Warns if the submitter may have meant another job with the same name.
pub fn warn(selected: &SelectedJobView, submitter: Option<&str>) {
    if let Some(text) = warning(selected, submitter) {
        crate::project::note(&text);
    }
}

fn warning(selected: &SelectedJobView, submitter: Option<&str>) -> Option<String> {
    let other_owner = selected
        .owner
        .as_deref()
        .filter(|owner| Some(*owner) != submitter);
    let others = match selected.other_active {
        0 if other_owner.is_none() => return None,
        0 => String::new(),
        count => format!(
            ", and ignores {}",
            human::plural(u64::from(count), "other active job")
        ),
    };
    let by = other_owner.map_or_else(String::new, |owner| format!(" (submitted by {owner})"));
    Some(format!(
        "`after: {}` selects job {}{by}, the newest with that name{others}; use a job ID to select another",
        selected.name, selected.id
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_match_is_reported_only_if_another_token_submitted_it() {
        let selected = SelectedJobView {
            name: "prep".to_owned(),
            id: prism_types::JobId::new(1, 1),
            owner: Some("nightly".to_owned()),
            other_active: 0,
        };
        assert_eq!(warning(&selected, Some("nightly")), None);
        assert!(warning(&selected, Some("ci")).is_some_and(|text| text.contains("nightly")));
    }
}
