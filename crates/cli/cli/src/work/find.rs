//! Finds the work that a name refers to. Different kinds of work can share a name.

use futures::future::join_all;
use prism_api::{ApiRequest, WorkType, routes};
use prism_client::TargetName;
use prism_types::Reason;
use serde_json::Value;

use super::item::WorkItem;
use crate::exit::Failure;
use crate::server::Server;
use crate::verb::sandbox::reach::MemberArgs;

/// `NAME` or `KIND/NAME`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct WorkName<'a> {
    pub(super) kind: Option<WorkType>,
    pub(super) name: &'a str,
}

/// The kinds that a command takes, and whether it needs them to be active.
#[derive(Clone, Copy, Debug)]
pub(super) struct SearchScope {
    pub(super) kinds: &'static [WorkType],
    pub(super) prefers_active: bool,
}

const RUNNING: SearchScope = SearchScope {
    kinds: &[
        WorkType::Job,
        WorkType::Sweep,
        WorkType::Workload,
        WorkType::Stack,
        WorkType::Sandbox,
        WorkType::Agent,
    ],
    prefers_active: true,
};

/// Finds work that commands, files and ports can reach.
///
/// # Errors
/// If the name is unknown or ambiguous, or `member` is for another kind of work.
pub async fn find_running(
    name: &str,
    member: MemberArgs,
    server: &Server,
) -> Result<TargetName, Failure> {
    WorkName::parse(name, None).running(member, server).await
}

impl<'a> WorkName<'a> {
    /// With `only`, another kind's word is part of the name, as in a sub-agent's `job/fetch`.
    pub(super) fn parse(text: &'a str, only: Option<WorkType>) -> Self {
        let prefixed = text.split_once('/').and_then(|(word, name)| {
            let kind = WorkType::named(word).filter(|it| only.is_none_or(|only| only == *it))?;
            (!name.is_empty()).then_some((Some(kind), name))
        });
        let (kind, name) = prefixed.unwrap_or((only, text));
        Self { kind, name }
    }

    /// Returns the kind of the work, and asks the server if the name does not give it.
    pub(super) async fn kind_in(
        self,
        scope: SearchScope,
        server: &Server,
    ) -> Result<WorkType, Failure> {
        if let Some(kind) = self.kind {
            return match scope.kinds.contains(&kind) {
                true => Ok(kind),
                false => Err(Failure::usage(format!(
                    "this command does not apply to {}; it takes a {}",
                    kind.plural(),
                    alternatives(scope.kinds)
                ))),
            };
        }
        let matches = Matches::search(self.name, scope.kinds, server).await?;
        let found = Vec::from_iter(matches.found.into_iter().map(|(item, _)| item));
        match best_matches(found, scope).as_slice() {
            [only] => Ok(only.kind),
            [] => {
                server.check_namespace().await;
                let limit = match matches.is_incomplete {
                    true => " that this token may read",
                    false => "",
                };
                let kinds = alternatives(scope.kinds);
                Err(
                    Failure::internal(format!("there is no {kinds} {:?}{limit}", self.name))
                        .with_reason(Reason::NotFound, "")
                        .next("prismctl ls"),
                )
            }
            several => {
                let name = |it: &WorkItem| format!("{}/{} ({})", it.kind, self.name, it.status);
                Err(ambiguous(self.name, several.iter().map(name)))
            }
        }
    }

    pub(super) async fn running(
        self,
        mut member: MemberArgs,
        server: &Server,
    ) -> Result<TargetName, Failure> {
        let workload = |name| TargetName::Workload {
            name,
            slot: None,
            instance: None,
        };
        let name = self.name.to_owned();
        let target = match self.kind_in(RUNNING, server).await? {
            WorkType::Sandbox => TargetName::Sandbox(name),
            WorkType::Agent => TargetName::Agent(name),
            WorkType::Workload => workload(name),
            WorkType::Stack => workload(service_workload(self.name, server).await?),
            _ => {
                let (job, task) = self.name.rsplit_once('.').unwrap_or((self.name, ""));
                if !task.is_empty() {
                    if member.task.is_some() {
                        let why = format!("{name} already selects a task; remove --task");
                        return Err(Failure::usage(why));
                    }
                    member.task = Some(crate::verb::job::index_of(server, job, task).await?);
                }
                TargetName::Task {
                    job: job.to_owned(),
                    index: None,
                }
            }
        };
        member.apply(target)
    }
}

/// The work that has a name, each with the server's view of it.
#[derive(Debug, Default)]
pub(super) struct Matches {
    pub(super) found: Vec<(WorkItem, Value)>,
    /// Whether a lookup was forbidden. A token can be limited to some kinds.
    pub(super) is_incomplete: bool,
}

impl Matches {
    pub(super) async fn search(
        name: &str,
        kinds: &[WorkType],
        server: &Server,
    ) -> Result<Self, Failure> {
        let lookups = kinds.iter().filter_map(|kind| {
            let request = lookup(*kind, name)?;
            Some(async move { (*kind, server.client().request(request).await) })
        });
        let mut matches = Self::default();
        for (kind, result) in join_all(lookups).await {
            if let Some(view) = matches.view_in(result.map_err(Failure::from))? {
                matches.found.push((WorkItem::read(kind, &view)?, view));
            }
        }
        Ok(matches)
    }

    /// Sends one more lookup, and returns its view if there is one.
    pub(super) async fn look_up<R>(
        &mut self,
        request: ApiRequest<(), R>,
        server: &Server,
    ) -> Result<Option<Value>, Failure> {
        self.view_in(
            server
                .client()
                .request(request.untyped())
                .await
                .map_err(Failure::from),
        )
    }

    fn view_in(&mut self, result: Result<Value, Failure>) -> Result<Option<Value>, Failure> {
        match result.as_ref().err().and_then(Failure::reason) {
            Some(Reason::NotFound | Reason::Invalid) => Ok(None),
            Some(Reason::Forbidden) => {
                self.is_incomplete = true;
                Ok(None)
            }
            _ => result.map(Some),
        }
    }
}

/// The request that finds work of this kind. The one for jobs also finds sweeps.
pub(super) fn lookup(kind: WorkType, name: &str) -> Option<ApiRequest> {
    let before = |separator| name.split(separator).next().unwrap_or(name);
    Some(match kind {
        WorkType::Job => routes::JobGet.at(before('.')).untyped(),
        WorkType::Sweep => return None,
        WorkType::Pipeline => routes::PipelineGet.at(before('/')).untyped(),
        WorkType::Schedule => routes::ScheduleGet.at(name).untyped(),
        WorkType::Workload => routes::WorkloadGet.at(name).untyped(),
        WorkType::Stack => routes::StackGet.at(before('/')).untyped(),
        WorkType::Build => routes::BuildGet.at(name).untyped(),
        WorkType::Sandbox => routes::SandboxGet.at(name).untyped(),
        WorkType::Agent => routes::AgentGet.at(name).untyped(),
    })
}

/// A schedule or pipeline can share its name with its jobs, and a build with the work that runs its
/// image, so these count only if nothing else matches.
pub(super) fn is_indirect(kind: WorkType) -> bool {
    matches!(
        kind,
        WorkType::Schedule | WorkType::Pipeline | WorkType::Build
    )
}

fn best_matches(mut found: Vec<WorkItem>, scope: SearchScope) -> Vec<WorkItem> {
    let rank = |it: &WorkItem| (is_indirect(it.kind), scope.prefers_active && !it.active);
    let best = found.iter().map(rank).min();
    found.retain(|it| Some(rank(it)) == best);
    found
}

fn alternatives(kinds: &[WorkType]) -> String {
    let words = Vec::from_iter(kinds.iter().map(|kind| kind.as_str()));
    match words.split_last() {
        Some((last, rest @ [_, ..])) => format!("{} or {last}", rest.join(", ")),
        _ => words.concat(),
    }
}

pub(super) fn ambiguous(name: &str, candidates: impl Iterator<Item = String>) -> Failure {
    let candidates = Vec::from_iter(candidates).join(", ");
    Failure::usage(format!("{name} is ambiguous; use one of: {candidates}"))
}

/// Returns the workload of `STACK/SERVICE`, or of a stack's only service.
pub(super) async fn service_workload(name: &str, server: &Server) -> Result<String, Failure> {
    let (stack, service) = name.split_once('/').unwrap_or((name, ""));
    let view = server.call(routes::StackGet.at(stack)).await?;
    let services = view.services.iter().filter(|it| it.one_off != Some(true));
    let names = services
        .clone()
        .map(|it| format!("stack/{stack}/{}", it.name));
    let mut found = services.filter(|it| service.is_empty() || it.name == service);
    match (found.next(), found.next()) {
        (Some(only), None) => Ok(only.workload.name.clone()),
        (Some(_), Some(_)) => Err(ambiguous(name, names)),
        (None, _) => Err(Failure::usage(format!(
            "stack {stack} has no service {service}; use one of: {}",
            Vec::from_iter(names).join(", ")
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn best(found: &[(WorkType, bool)], prefers_active: bool) -> Vec<WorkType> {
        let item = |&(kind, active): &(WorkType, bool)| WorkItem {
            kind,
            name: "web".to_owned(),
            id: None,
            namespace: "default".to_owned(),
            status: String::new(),
            active,
            created: prism_types::TimeMs(0),
            detail: String::new(),
        };
        let scope = SearchScope {
            kinds: WorkType::ALL,
            prefers_active,
        };
        let best = best_matches(found.iter().map(item).collect(), scope);
        best.iter().map(|it| it.kind).collect()
    }

    #[test]
    fn every_kind_can_prefix_a_name() {
        for kind in WorkType::ALL {
            let text = format!("{kind}/a/b");
            let parsed = WorkName::parse(&text, None);
            assert_eq!((parsed.kind, parsed.name), (Some(*kind), "a/b"));
        }
    }

    #[test]
    fn a_subcommand_keeps_its_own_kind() {
        let parsed = WorkName::parse("job/fetch", Some(WorkType::Agent));
        assert_eq!(
            (parsed.kind, parsed.name),
            (Some(WorkType::Agent), "job/fetch")
        );
    }

    #[test]
    fn finished_work_is_a_candidate_only_for_commands_that_can_use_it() {
        let found = [(WorkType::Job, false), (WorkType::Workload, true)];
        assert_eq!(best(&found, true), [WorkType::Workload]);
        assert_eq!(best(&found, false), [WorkType::Job, WorkType::Workload]);
    }

    #[test]
    fn a_build_or_schedule_does_not_hide_the_work_that_it_started() {
        for kind in [WorkType::Build, WorkType::Schedule] {
            let found = [(kind, true), (WorkType::Job, false)];
            assert_eq!(best(&found, false), [WorkType::Job]);
            assert_eq!(best(&found[..1], false), [kind]);
        }
    }
}
