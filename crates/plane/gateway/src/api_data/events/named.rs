//! Resolves a name in the `subject` filter. Resources of different types can share a name, and job
//! and sandbox names can be reused.

use prism_state::{EventRecord, State, Subject, Visibility, decode_event, event_key};
use prism_types::{Id, Reason, Rejection, nearest};

use super::{EventSelector, RANGE_ITEMS, within};
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};

/// Why a thing may be meant, the best reason first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum MatchRank {
    /// The event that a client goes on from is about it.
    Last,
    /// It had the name at that event.
    Then,
    Now,
    Gone,
}

/// The id is an error where several namespaces have the name.
type NameMatch = Option<(MatchRank, Result<String, Rejection>)>;

struct Lookup<'a> {
    state: &'a State,
    visibility: &'a Visibility,
    last: Option<&'a EventRecord>,
}

impl Lookup<'_> {
    fn of_last(&self, noun: &str, name: &str) -> Option<Id> {
        let (id, kept) = match (noun, &self.last?.subject) {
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
        let (own, namespace) = kept.or(removed.map(|it| (it.name.as_ref(), &it.namespace)))?;
        (own?.as_str() == name && self.visibility.searches(namespace)).then_some(id)
    }

    fn job(&self, text: &str) -> NameMatch {
        let (state, visibility) = (self.state, self.visibility);
        let (name, task) = match text.rsplit_once('.') {
            Some((name, index)) => (name, format!(".{}", index.parse::<u32>().ok()?)),
            None => (text, String::new()),
        };
        let (rank, id) = self
            .of_last("job", name)
            .map(|id| (MatchRank::Last, Ok(id)))
            .or_else(|| {
                Some((
                    MatchRank::Then,
                    Ok(state.job_as_of(name, visibility, self.last?.at)?),
                ))
            })
            .or_else(|| {
                Some((
                    MatchRank::Now,
                    state
                        .lookup_job(name, visibility)
                        .transpose()?
                        .map(|job| job.id().0),
                ))
            })
            .or_else(|| {
                Some((
                    MatchRank::Gone,
                    Ok(state.find_removed("job", name, visibility)?.id),
                ))
            })?;
        Some((rank, id.map(|id| format!("{id}{task}"))))
    }

    fn sandbox(&self, name: &str) -> NameMatch {
        let (state, visibility) = (self.state, self.visibility);
        let (rank, id) = self
            .of_last("sandbox", name)
            .map(|id| (MatchRank::Last, Ok(id)))
            .or_else(|| {
                Some((
                    MatchRank::Then,
                    Ok(state.sandbox_as_of(name, visibility, self.last?.at)?),
                ))
            })
            .or_else(|| match state.find_kept_sandbox(name, visibility) {
                Ok(it) => Some((MatchRank::Now, Ok(it.id.0))),
                Err(why) => (why.reason == Reason::Conflict).then_some((MatchRank::Now, Err(why))),
            })
            .or_else(|| {
                Some((
                    MatchRank::Gone,
                    Ok(state.last_sandbox(name, visibility)?.id.0),
                ))
            })
            .or_else(|| {
                Some((
                    MatchRank::Gone,
                    Ok(state.find_removed("sandbox", name, visibility)?.id),
                ))
            })?;
        Some((rank, id.map(|id| id.to_string())))
    }

    fn workload(&self, name: &str) -> NameMatch {
        if let Some(id) = self.of_last("workload", name) {
            return Some((MatchRank::Last, Ok(id.to_string())));
        }
        let found = crate::handler::workload_lookup::search(self.state, name, self.visibility)
            .transpose()?;
        Some((MatchRank::Now, found.map(|id| id.to_string())))
    }

    fn agent(&self, name: &str) -> NameMatch {
        let found = self.state.search_agent(name, self.visibility).transpose()?;
        let rank = match (&found, self.last) {
            (Ok(agent), Some(last)) if last.subject == Subject::Agent(agent.id) => MatchRank::Last,
            _ => MatchRank::Now,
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
                Some((MatchRank::Last, Ok(it.id.to_string())))
            }
            Err(why) if why.reason == Reason::NotFound => None,
            found => Some((MatchRank::Gone, found.map(|it| it.id.to_string()))),
        }
    }

    /// Each sort in the order in which it is preferred, with the families of its events.
    fn sorts(&self, name: &str) -> [(&'static str, &'static [&'static str], NameMatch); 8] {
        let lasting = |id: Option<String>| {
            let rank = match self.last {
                Some(last) if Some(super::subject(&last.subject)) == id => MatchRank::Last,
                Some(_) => MatchRank::Then,
                None => MatchRank::Now,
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
                lasting((name == "cluster").then(|| name.to_owned())),
            ),
            ("job", &["job", "task", "sweep"], self.job(name)),
            ("sandbox", &["sandbox"], self.sandbox(name)),
            ("workload", &["workload", "instance"], self.workload(name)),
            ("agent", &["agent"], self.agent(name)),
            ("schedule", &["schedule"], self.schedule(name)),
            ("node", &["node", "member", "server"], lasting(node)),
            (
                "namespace",
                &["namespace", "secret", "webhook"],
                lasting(namespace),
            ),
        ]
    }

    fn choose(&self, name: &str, kinds: &[String]) -> ApiResult<String> {
        let asks_for = |family: &&str| kinds.iter().any(|kind| within(kind, family));
        let any_fits = kinds.is_empty() || ["audit", "events"].iter().any(asks_for);
        let mut all: Vec<_> = self
            .sorts(name)
            .into_iter()
            .filter_map(|(noun, families, found)| {
                let (rank, id) = found?;
                Some(((!families.iter().any(asks_for), rank), noun, families, id))
            })
            .collect();
        all.sort_by_key(|(order, ..)| *order);
        let why = match all.as_slice() {
            [] => return Err(self.unknown(name)),
            [((true, _), noun, families, _), ..] if !any_fits => format!(
                "{name:?} is a {noun}, so nothing can match: its event kinds are {}",
                families.join(", ")
            ),
            [
                ((false, MatchRank::Now), one, ..),
                ((false, MatchRank::Now), other, ..),
                ..,
            ] => {
                format!(
                    "{name:?} is both a {one} and a {other}: filter by event kind, or use an id"
                )
            }
            [(.., id), ..] => return Ok(id.clone()?),
        };
        Err(ApiError::invalid(why).detail("field", "kind"))
    }

    fn unknown(&self, name: &str) -> ApiError {
        let jobs = self
            .state
            .jobs()
            .rev()
            .take(1_000)
            .filter(|job| self.visibility.can_access(&job.spec().namespace));
        let nodes = self.state.nodes().map(|node| node.record().name.as_str());
        let near = nearest(name, jobs.map(|job| job.spec().name.as_str()).chain(nodes));
        let near = near.map_or(String::new(), |near| format!("; did you mean {near:?}?"));
        ApiError::not_found(format!(
            "there is no job, task, sandbox, node or namespace {name:?}{near}"
        ))
    }
}

/// Of an id nothing has to be left but its events.
pub(super) fn is_id(text: &str) -> bool {
    text.split('.')
        .next()
        .is_some_and(|head| head.parse::<Id>().is_ok())
}

/// The subject as events name it. Who goes on from the event `last` means what the name meant there.
pub(super) async fn resolve(
    app: &App,
    wanted: &EventSelector,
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
                visibility: &wanted.visibility,
                last: last.as_ref(),
            }
            .choose(name, &wanted.kinds)
        })
        .await
}

/// Whether who goes on from this event stays with the same subject.
pub(super) async fn holds_at(app: &App, wanted: &EventSelector, seq: u64) -> bool {
    match &wanted.name {
        Some(name) => resolve(app, wanted, name, Some(seq)).await.ok() == wanted.subject,
        None => true,
    }
}

/// The last such event up to `seq`. Each of the subject's own is one, so none of those comes twice.
pub(super) async fn position(app: &App, wanted: &EventSelector, seq: u64) -> u64 {
    for earlier in (0..=seq).rev().take(RANGE_ITEMS) {
        if holds_at(app, wanted, earlier).await {
            return earlier;
        }
    }
    seq
}
