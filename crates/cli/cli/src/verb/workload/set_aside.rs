//! Waits for the search of the replicas that a change has set aside, and fails if one has a database.
//!
//! A replica can create a database after the change was checked. The database is kept, but the app
//! runs without it, so the change has not succeeded.

use prism_api::{SetAsideView, WorkloadView};
use prism_types::{InstanceId, Reason};

use super::failure;
use super::rollout::REFRESH;
use super::wait::{TimeLimit, next_view, stop_limit};
use crate::exit::Failure;
use crate::server::Server;

/// The replicas whose databases were known before a command, and do not make it fail.
///
/// A command that `replaces_replicas` answers for the workload's own, even when it is repeated.
pub(super) fn known_before(view: &WorkloadView, replaces_replicas: bool) -> Vec<InstanceId> {
    let replicas = view.set_aside.iter().flatten();
    replicas
        .filter(|it| it.finding.is_some() && !(replaces_replicas && it.workload == view.name))
        .map(|it| it.instance)
        .collect()
}

/// Returns once no replica of the workload is left to search, except those in `known`.
pub(super) async fn check(
    view: &mut WorkloadView,
    known: &[InstanceId],
    mut limit: TimeLimit,
    server: &Server,
) -> Result<(), Failure> {
    limit.renew();
    let state = format!(
        "the old replicas of workload {} have not been searched for databases yet",
        view.name
    );
    while !is_searched(view.set_aside.as_deref(), |id| !known.contains(&id))? {
        let next = next_view(view, REFRESH, server);
        let next = limit.run(stop_limit(view), &state, next).await?;
        match next.map_err(failure::wait_interrupted)? {
            Some(next) => *view = next,
            None => break,
        }
    }
    Ok(())
}

/// Whether the nodes have answered for all selected replicas.
///
/// # Errors
/// If one of them has a database.
pub(crate) fn is_searched(
    replicas: Option<&[SetAsideView]>,
    is_selected: impl Fn(InstanceId) -> bool,
) -> Result<bool, Failure> {
    let mut is_searched = true;
    for replica in replicas.unwrap_or_default() {
        match &replica.finding {
            _ if !is_selected(replica.instance) => {}
            None => is_searched = false,
            Some(finding) => {
                let message = format!(
                    "the change took effect, but the app runs without a database of workload {}: {finding}",
                    replica.workload
                );
                return Err(Failure::internal(message).with_reason(Reason::WrongState, ""));
            }
        }
    }
    Ok(is_searched)
}

#[cfg(test)]
mod tests {
    use prism_types::{Id, RolloutPhase};

    use super::super::fixtures::workload;
    use super::*;

    fn replica(id: u128, workload: &str, finding: Option<&str>) -> SetAsideView {
        SetAsideView {
            instance: InstanceId(Id(id)),
            workload: workload.to_owned(),
            finding: finding.map(str::to_owned),
        }
    }

    #[test]
    fn a_change_waits_for_each_search_and_fails_on_a_database() {
        let (waiting, found) = (replica(1, "web", None), replica(2, "web", Some("/app/db")));
        assert_eq!(is_searched(None, |_| true), Ok(true));
        let replicas = [waiting, found];
        assert_eq!(is_searched(Some(&replicas[..1]), |_| true), Ok(false));
        let error = is_searched(Some(&replicas), |_| true).unwrap_err();
        assert!(error.message().contains("/app/db"), "{error:?}");
    }

    #[test]
    fn a_repeated_deploy_answers_for_an_older_database_but_scaling_does_not() {
        let mut view = workload(1, RolloutPhase::Complete);
        let replicas = [
            replica(1, "web", Some("/app/db")),
            replica(2, "web-worker", Some("/app/db")),
            replica(3, "web", None),
        ];
        let ids = replicas.each_ref().map(|it| it.instance);
        view.set_aside = Some(replicas.into());
        assert_eq!(known_before(&view, true), ids[1..2]);
        assert_eq!(known_before(&view, false), ids[..2]);
    }
}
