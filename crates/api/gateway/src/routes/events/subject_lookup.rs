//! Resolves a name in the `subject` filter. Resources of different types can share a name, and job
//! and sandbox names can be reused.

use prism_state::{EventRecord, JobFilter, State, Subject, Visibility, decode_event, event_key};
use prism_types::{Id, Name, Reason, Rejection, nearest};

use super::{EventSelector, RANGE_ITEMS, within};
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};

/// How well a resource matches a name, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum MatchRank {
    /// The resource is the subject of the event that the client resumes from.
    CursorSubject,
    /// The resource had the name at the time of that event.
    NamedAtCursor,
    Current,
    Removed,
}

/// A match's rank and ID. The ID is an error if the name exists in several namespaces.
type NameMatch = Option<(MatchRank, Result<String, Rejection>)>;

struct Lookup<'a> {
    state: &'a State,
    visibility: &'a Visibility,
    last: Option<&'a EventRecord>,
}

impl Lookup<'_> {
    fn cursor_subject(&self, noun: &str, name: &str) -> Option<Id> {
        let (id, existing) = match (noun, &self.last?.subject) {
            ("job", Subject::Job(id) | Subject::Task(id, _)) => (
                id.0,
                self.state
                    .job(*id)
                    .map(|job| (Some(&job.spec().name), &job.spec().namespace)),
            ),
            ("sandbox", Subject::Sandbox(id)) => (
                id.0,
                self.state
                    .sandbox(*id)
                    .map(|it| (it.spec.name.as_ref(), &it.spec.namespace)),
            ),
            ("workload", Subject::Workload(id)) => (
                id.0,
                self.state
                    .workload(*id)
                    .map(|it| (Some(&it.name), &it.namespace)),
            ),
            _ => return None,
        };
        let removed = self
            .state
            .find_removed(noun, &id.to_string(), self.visibility);
        let (actual_name, namespace) =
            existing.or(removed.map(|it| (it.name.as_ref(), &it.namespace)))?;
        (actual_name?.as_str() == name && self.visibility.searches(namespace)).then_some(id)
    }

    fn job(&self, text: &str) -> NameMatch {
        let (state, visibility) = (self.state, self.visibility);
        let (name, task) = match text.rsplit_once('.') {
            Some((name, index)) => (name, format!(".{}", index.parse::<u32>().ok()?)),
            None => (text, String::new()),
        };
        let (rank, id) = self
            .cursor_subject("job", name)
            .map(|id| (MatchRank::CursorSubject, Ok(id)))
            .or_else(|| {
                Some((
                    MatchRank::NamedAtCursor,
                    Ok(state.job_as_of(name, visibility, self.last?.at)?),
                ))
            })
            .or_else(|| {
                Some((
                    MatchRank::Current,
                    state
                        .lookup_job(name, visibility)
                        .transpose()?
                        .map(|job| job.id().0),
                ))
            })
            .or_else(|| {
                Some((
                    MatchRank::Removed,
                    Ok(state.find_removed("job", name, visibility)?.id),
                ))
            })?;
        Some((rank, id.map(|id| format!("{id}{task}"))))
    }

    fn sandbox(&self, name: &str) -> NameMatch {
        let (state, visibility) = (self.state, self.visibility);
        let (rank, id) =
            self.cursor_subject("sandbox", name)
                .map(|id| (MatchRank::CursorSubject, Ok(id)))
                .or_else(|| {
                    Some((
                        MatchRank::NamedAtCursor,
                        Ok(state.sandbox_as_of(name, visibility, self.last?.at)?),
                    ))
                })
                .or_else(|| match state.find_kept_sandbox(name, visibility) {
                    Ok(it) => Some((MatchRank::Current, Ok(it.id.0))),
                    Err(error) => (error.reason == Reason::Conflict)
                        .then_some((MatchRank::Current, Err(error))),
                })
                .or_else(|| {
                    Some((
                        MatchRank::Removed,
                        Ok(state.last_sandbox(name, visibility)?.id.0),
                    ))
                })
                .or_else(|| {
                    Some((
                        MatchRank::Removed,
                        Ok(state.find_removed("sandbox", name, visibility)?.id),
                    ))
                })?;
        Some((rank, id.map(|id| id.to_string())))
    }

    fn workload(&self, name: &str) -> NameMatch {
        if let Some(id) = self.cursor_subject("workload", name) {
            return Some((MatchRank::CursorSubject, Ok(id.to_string())));
        }
        let found = crate::handler::workload_lookup::search(self.state, name, self.visibility)
            .transpose()?;
        Some((MatchRank::Current, found.map(|id| id.to_string())))
    }

    fn agent(&self, name: &str) -> NameMatch {
        let found = self.state.search_agent(name, self.visibility).transpose()?;
        let rank = match (&found, self.last) {
            (Ok(agent), Some(last)) if last.subject == Subject::Agent(agent.id) => {
                MatchRank::CursorSubject
            }
            _ => MatchRank::Current,
        };
        Some((rank, found.map(|agent| agent.id.to_string())))
    }

    /// A schedule shares its name with its jobs, which take precedence unless the kinds select the schedule.
    fn schedule(&self, name: &str) -> NameMatch {
        match self.state.find_schedule(name, self.visibility) {
            Ok(it)
                if self
                    .last
                    .is_some_and(|last| last.subject == Subject::Schedule(it.id)) =>
            {
                Some((MatchRank::CursorSubject, Ok(it.id.to_string())))
            }
            Err(error) if error.reason == Reason::NotFound => None,
            found => Some((MatchRank::Removed, found.map(|it| it.id.to_string()))),
        }
    }

    /// The run of the event that the client resumes from, or else the pipeline's newest.
    fn pipeline(&self, name: &str) -> NameMatch {
        if let Some(Subject::Pipeline(id)) = self.last.map(|last| &last.subject)
            && let Some(run) = self.state.pipeline_run(*id)
            && run.name.as_str() == name
            && self.visibility.searches(&run.namespace)
        {
            return Some((MatchRank::CursorSubject, Ok(id.to_string())));
        }
        match self.state.find_pipeline_run(name, self.visibility) {
            Err(error) if error.reason == Reason::NotFound => None,
            found => Some((MatchRank::Current, found.map(|it| it.id.to_string()))),
        }
    }

    /// Looks up the name in each resource type, in order of preference. Includes each type's event families.
    fn candidates(&self, name: &str) -> [(&'static str, &'static [&'static str], NameMatch); 9] {
        let stable_match = |id: Option<String>| {
            let rank = match self.last {
                Some(last) if Some(super::subject(&last.subject)) == id => MatchRank::CursorSubject,
                Some(_) => MatchRank::NamedAtCursor,
                None => MatchRank::Current,
            };
            Some((rank, Ok(id?)))
        };
        let node = self
            .state
            .find_node(name)
            .ok()
            .map(|node| node.record().id.to_string());
        let namespace = self
            .state
            .find_namespace(name, self.visibility)
            .ok()
            .map(|it| it.name.to_string());
        [
            (
                "cluster",
                &["cluster", "ca", "gossip", "member"],
                stable_match((name == "cluster").then(|| name.to_owned())),
            ),
            ("job", &["job", "task", "sweep"], self.job(name)),
            ("sandbox", &["sandbox"], self.sandbox(name)),
            ("workload", &["workload", "instance"], self.workload(name)),
            ("agent", &["agent"], self.agent(name)),
            ("schedule", &["schedule"], self.schedule(name)),
            ("pipeline", &["pipeline"], self.pipeline(name)),
            ("node", &["node", "member", "server"], stable_match(node)),
            (
                "namespace",
                &["namespace", "secret", "webhook"],
                stable_match(namespace),
            ),
        ]
    }

    fn choose(&self, name: &str, kinds: &[String]) -> ApiResult<String> {
        let is_requested = |family: &&str| kinds.iter().any(|kind| within(kind, family));
        let any_type_matches = kinds.is_empty() || ["audit", "events"].iter().any(is_requested);
        let mut matches: Vec<_> = self
            .candidates(name)
            .into_iter()
            .filter_map(|(noun, families, found)| {
                let (rank, id) = found?;
                Some((
                    (!families.iter().any(is_requested), rank),
                    noun,
                    families,
                    id,
                ))
            })
            .collect();
        matches.sort_by_key(|(order, ..)| *order);
        let message = match matches.as_slice() {
            [] => return Err(self.unknown(name)),
            [((true, _), noun, families, _), ..] if !any_type_matches => format!(
                "{name:?} is a {noun}, so nothing can match: its event kinds are {}",
                families.join(", ")
            ),
            [
                ((false, MatchRank::Current), one, ..),
                ((false, MatchRank::Current), other, ..),
                ..,
            ] => {
                format!(
                    "{name:?} is both a {one} and a {other}: filter by event kind, or use an id"
                )
            }
            [(.., id), ..] => return Ok(id.clone()?),
        };
        Err(ApiError::invalid(message).detail("field", "kind"))
    }

    fn unknown(&self, name: &str) -> ApiError {
        let visible = JobFilter {
            visibility: Visibility {
                within: None,
                ..self.visibility.clone()
            },
            ..JobFilter::default()
        };
        let newest = self.state.matching_jobs(&visible, ..).rev().take(1_000);
        let jobs = Vec::from_iter(newest.map(|job| job.name));
        let nodes = self.state.nodes().map(|node| node.record().name.as_str());
        let suggestion = nearest(name, jobs.iter().map(Name::as_str).chain(nodes));
        let suggestion = suggestion.map_or(String::new(), |suggestion| {
            format!("; did you mean {suggestion:?}?")
        });
        ApiError::not_found(format!(
            "there is no job, task, sandbox, node or namespace {name:?}{suggestion}"
        ))
    }
}

/// Whether `text` is an ID, which needs no lookup and works even after the resource is removed.
pub(super) fn is_id(text: &str) -> bool {
    text.split('.')
        .next()
        .is_some_and(|head| head.parse::<Id>().is_ok())
}

/// Returns the `KIND/NAME` for a filter that has this form already, or that names a stack or build.
pub(super) fn qualified_name(state: &State, visibility: &Visibility, text: &str) -> Option<String> {
    let is_kind = |word: &str| {
        prism_api::WorkType::named(word).is_some() || matches!(word, "volume" | "node")
    };
    if text.split_once('/').is_some_and(|(kind, _)| is_kind(kind)) {
        return Some(text.to_owned());
    }
    if state
        .stacks()
        .any(|it| it.name.as_str() == text && visibility.searches(&it.namespace))
    {
        return Some(format!("stack/{text}"));
    }
    let build = state.find_build(text, visibility).ok()?;
    Some(format!("build/{}", build.short_name()))
}

/// Resolves a name to the subject used in events. When resuming from event `last`, the name keeps
/// the meaning that it had then.
pub(super) async fn resolve(
    app: &App,
    selector: &EventSelector,
    name: &str,
    last: Option<u64>,
) -> ApiResult<String> {
    let item = match last {
        Some(seq) => {
            app.control
                .store()
                .get(event_key(seq).as_bytes(), None)
                .await?
        }
        None => None,
    };
    let last = item
        .map(|item| decode_event(&item.key, &item.value))
        .transpose()?;
    app.control
        .read(|state| {
            Lookup {
                state,
                visibility: &selector.visibility,
                last: last.as_ref(),
            }
            .choose(name, &selector.kinds)
        })
        .await
}

/// Whether a client that resumes from event `seq` would resolve the same subject.
pub(super) async fn same_subject_at(app: &App, selector: &EventSelector, seq: u64) -> bool {
    match &selector.name {
        Some(name) => resolve(app, selector, name, Some(seq)).await.ok() == selector.subject,
        None => true,
    }
}

/// Returns the latest event up to `seq` from which a client can resume with the same subject. The
/// subject's own events all qualify, so none is repeated.
pub(super) async fn resume_position(app: &App, selector: &EventSelector, seq: u64) -> u64 {
    for earlier in (0..=seq).rev().take(RANGE_ITEMS) {
        if same_subject_at(app, selector, earlier).await {
            return earlier;
        }
    }
    seq
}
