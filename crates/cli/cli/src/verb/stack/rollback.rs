//! `stack rollback`. A stack keeps no versions of its own, so this rolls back the workloads of the
//! services that the latest deploy changed.

use clap::Args;
use prism_api::{RevisionView, ServiceView, StackView, WorkloadTag, routes};
use prism_types::{Reason, RevisionCause, TimeMs};
use serde_json::json;

use super::args::{ProjectArgs, WaitArgs};
use super::change::after_change;
use super::service_order::{named, start_order};
use super::{origin, show};
use crate::exit::Failure;
use crate::impact::DataLossArgs;
use crate::listing::fetch_all;
use crate::output::{CliOutput, Format, Table};
use crate::server::Server;
use crate::verb::workload::change::{ChangeArgs, WorkloadAction};

#[derive(Args, Debug)]
#[command(after_help = "\
Each service returns to its previous revision. Added and removed services,
replica counts and data stay as they are, and completed services do not run
again. The next `up` applies the Compose file again.")]
pub(super) struct StackRollbackArgs {
    /// Services [default: those that the latest deploy changed]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    pub(super) wait: WaitArgs,
    #[command(flatten)]
    loss: DataLossArgs,
    #[command(flatten)]
    project: ProjectArgs,
}

/// A service, and the revision that it returns to. `None` leaves the choice to the server.
type ServiceTarget<'a> = (&'a ServiceView, Option<u64>);

impl StackRollbackArgs {
    pub(super) async fn run(
        self,
        outer: ProjectArgs,
        server: &Server,
        out: &CliOutput,
    ) -> Result<(), Failure> {
        let stack = origin::own_stack(&outer.merged(self.project), server, out).await?;
        let services = start_order(&stack, &named(&stack, &self.services)?);
        let targets = match self.services.is_empty() {
            true => of_latest_deploy(&stack, &services, server, out).await?,
            false => Vec::from_iter(services.into_iter().map(|it| (it, None))),
        };
        let steps = out.without_documents();
        for (index, (service, to)) in targets.into_iter().enumerate() {
            let change = ChangeArgs {
                // The choice of the service must not apply to a later deploy.
                if_match: Some(WorkloadTag {
                    revision: service.workload.revision,
                    version: None,
                }),
                detach: self.wait.detach,
                time_limit: self.wait.time_limit,
            };
            let action = WorkloadAction::Rollback(to, self.loss);
            let result = action
                .run(&service.workload.name, change, server, &steps)
                .await;
            result.map_err(|e| {
                if index > 0 {
                    after_change(e, &stack.name)
                } else {
                    e
                }
            })?;
        }
        let stack = server.call(routes::StackGet.at(&stack.name)).await?;
        match out.format {
            Format::Table => out.table(&show::services(&stack)),
            _ => out.doc(&json!(stack), Table::fields),
        }
    }
}

async fn of_latest_deploy<'a>(
    stack: &StackView,
    services: &[&'a ServiceView],
    server: &Server,
    out: &CliOutput,
) -> Result<Vec<ServiceTarget<'a>>, Failure> {
    // Completed services count here: a deploy that changed only a migration is still the latest.
    let mut histories = Vec::new();
    for service in stack.services.iter().filter(|it| it.one_off != Some(true)) {
        let request = routes::WorkloadRevisions.at(service.workload.id.to_string());
        histories.push((&service.name, fetch_all(server, request, u32::MAX).await?));
    }
    let revisions = histories.iter().flat_map(|it| &it.1);
    let applied = revisions.filter(|it| it.cause == RevisionCause::Apply);
    let deployed = applied.map(|it| it.created).max().unwrap_or(stack.created);
    let mut targets = Vec::new();
    for service in services {
        let history = histories.iter().find(|it| *it.0 == service.name);
        match undo(history.map_or(&[], |it| &it.1), deployed) {
            Undo::Unchanged => {}
            Undo::NoEarlierRevision => out.note(&format!(
                "service {} has no earlier revision, and stays as it is",
                service.name
            )),
            Undo::Return(to) => targets.push((*service, to)),
        }
    }
    if targets.is_empty() {
        let name = &stack.name;
        let why = format!(
            "no service of stack {name} can return to a revision from before its latest deploy"
        );
        return Err(Failure::internal(why)
            .with_reason(Reason::WrongState, "")
            .next(format!(
                "name a service: prismctl rollback stack/{name}/SERVICE"
            )));
    }
    Ok(targets)
}

#[derive(Debug, PartialEq)]
enum Undo {
    /// The deploy did not change the service, or the service is already rolled back.
    Unchanged,
    NoEarlierRevision,
    Return(Option<u64>),
}

/// How to undo the deploy at the time `deployed` for a service with these revisions.
fn undo(revisions: &[RevisionView], deployed: TimeMs) -> Undo {
    let is_deployed =
        |it: &RevisionView| it.cause == RevisionCause::Apply && it.created == deployed;
    let current = revisions.iter().find(|it| it.current);
    let Some(current) =
        current.filter(|it| it.created >= deployed && revisions.iter().any(is_deployed))
    else {
        return Undo::Unchanged;
    };
    let earlier = revisions
        .iter()
        .filter(|it| it.completed && it.created < deployed);
    match earlier.map(|it| it.revision).max() {
        None => Undo::NoEarlierRevision,
        // After a restart, the previous revision has the deployed spec too.
        Some(earlier) => Undo::Return((!is_deployed(current)).then_some(earlier)),
    }
}

#[cfg(test)]
mod tests {
    use RevisionCause::{Apply, Restart};
    use prism_api::Described;

    use super::*;

    fn history(revisions: &[(RevisionCause, u64)], current: u64) -> Vec<RevisionView> {
        let view = |(revision, &(cause, created))| RevisionView {
            revision,
            cause,
            created: TimeMs(created),
            current: revision == current,
            completed: true,
            ..RevisionView::sample()
        };
        (1..).zip(revisions).map(view).collect()
    }

    #[test]
    fn only_the_services_of_the_latest_deploy_return() {
        for (revisions, current, expected) in [
            (&[(Apply, 1), (Apply, 5)][..], 2, Undo::Return(None)),
            (&[(Apply, 1), (Apply, 5)], 1, Undo::Unchanged),
            (&[(Apply, 1), (Apply, 3)], 2, Undo::Unchanged),
            (&[(Apply, 1), (Restart, 7)], 2, Undo::Unchanged),
            (
                &[(Apply, 1), (Apply, 5), (Restart, 7)],
                3,
                Undo::Return(Some(1)),
            ),
            (&[(Apply, 5)], 1, Undo::NoEarlierRevision),
        ] {
            assert_eq!(
                undo(&history(revisions, current), TimeMs(5)),
                expected,
                "{revisions:?}"
            );
        }
    }
}
