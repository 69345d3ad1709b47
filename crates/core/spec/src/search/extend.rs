//! Extends a sweep. Existing tasks keep their indexes and points; new tasks are appended.

use std::collections::BTreeSet;

use super::listing::{PointList, of_reals};
use super::{Condition, ExtendError, Method, Plan, SpecChange};
use crate::job::{JobSpec, Work};
use crate::sweep::{Dimension, Search, SweepWork};
use crate::values::{get, identity, identity_with, values};

/// What becomes of points that a sweep has and the file that extends it has not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExtendPolicy {
    /// They stay.
    Others,
    /// The file must have all of the one before it. Those that were added on request stay.
    OnlyItsOwn,
}

const NO_SWEEP: &str = "the job is not a sweep";

impl JobSpec {
    /// How often it was extended, or got other limits.
    pub fn revision(&self) -> u32 {
        match self.sweep() {
            Some(sweep) => sweep.plan().map_or(0, |plan| plan.revision),
            None => self
                .labels
                .get(crate::REVISION_LABEL)
                .and_then(|text| text.parse::<u16>().ok())
                .map_or(0, u32::from),
        }
    }

    /// The sweep with at least so many more points of its own search.
    ///
    /// # Errors
    /// Why it has no more.
    pub fn with_more(&self, more: u32) -> Result<Self, String> {
        let old = self.sweep().ok_or(NO_SWEEP)?;
        let mut plan = plan_of(old);
        let all = old.point_count().saturating_add(more);
        match &mut plan.method {
            Method::Grid => {
                return Err(
                    "a grid or list has no more points: extend it with a file that has more values"
                        .to_owned(),
                );
            }
            Method::Random(_) => {}
            Method::Bayes(points) => *points = all,
            Method::Hyperband(h) => h.passes = all.div_ceil(h.pass()),
            Method::Population(p) => p.generations = all.div_ceil(p.size.max(1)),
        }
        if plan.method.learns() {
            plan.list(&old.space)?;
            plan.added += plan.point_count() - old.point_count();
        } else {
            let mut listing = listed(old, old)?;
            plan.draw(&old.space, all, &mut listing)?;
            plan.points = listing.points;
        }
        self.revised(self, plan)
    }

    /// The sweep with the points of a file that it lacks, and with the file's aggregate, resources and limits.
    ///
    /// # Errors
    /// Why the results that it has are none of that file.
    pub fn extended(&self, file: &Self, keep: ExtendPolicy) -> Result<Self, ExtendError> {
        let (old, new) = self.sweep().zip(file.sweep()).ok_or(NO_SWEEP)?;
        self.same_work(file)?;
        let mut plan = plan_of(new);
        if old.is_adaptive() || new.is_adaptive() {
            goes_on(old, new, keep)?;
            plan.added = old.point_count().saturating_sub(new.point_count());
            if plan.added > 0 {
                plan.method = plan_of(old).method;
            }
        } else {
            let (mut listing, theirs) = (listed(old, new)?, listed(new, new)?);
            if keep == ExtendPolicy::OnlyItsOwn
                && let Some(point) = of_its_file(old)?.iter().find(|point| !theirs.has(point))
            {
                let message = format!(
                    "the file no longer includes the point {point} (use `prismctl sweep extend` to continue anyway)"
                );
                return Err(message.into());
            }
            listing.merge(theirs.points)?;
            plan.points = listing.points;
        }
        Ok(self.revised(file, plan)?)
    }

    /// Refuses a file whose results could not stand beside those of the sweep.
    fn same_work(&self, file: &Self) -> Result<(), ExtendError> {
        use SpecChange::{Command, Env, Other, Project};
        let (old, new) = self.sweep().zip(file.sweep()).ok_or(NO_SWEEP)?;
        let time = |spec: &Self| spec.timeout.filter(|_| spec.time_counts);
        let names = |work: &SweepWork| {
            work.runners
                .iter()
                .map(|r| r.name.clone())
                .collect::<Vec<_>>()
        };
        let same = [
            (
                Other,
                "list of runners, which cannot change",
                names(old) == names(new),
            ),
            (Command, "script or command", old.runners == new.runners),
            (Other, "files", are_same(&self.files, &file.files)),
            (
                Other,
                "installed packages",
                self.env.get(crate::PACKAGES_VARIABLE) == file.env.get(crate::PACKAGES_VARIABLE),
            ),
            (Env, "env", self.env == file.env),
            (Other, "task", self.task == file.task),
            (Other, "image", self.image.is_written_as(&file.image)),
            (
                Project,
                "project or environment",
                self.project.is_same_for_beams(&file.project),
            ),
            (
                Other,
                "outputs",
                self.project.outputs.paths == file.project.outputs.paths,
            ),
            (Other, "repeat", old.repeat == new.repeat),
            (
                Other,
                "constraints, preempt, or rules for pools and other clusters",
                self.attached.placement == file.attached.placement
                    && self.attached.offload == file.attached.offload,
            ),
            (
                Other,
                "image settings, inputs, network, services, secrets, devices or named volumes",
                self.attached.as_written() == file.attached.as_written(),
            ),
            (Other, "isolation", self.isolation == file.isolation),
            (Other, "volumes", are_same(&self.volumes, &file.volumes)),
            (Other, "checkpoints", self.checkpoints == file.checkpoints),
            (Other, "after", are_same(&self.after, &file.after)),
            (Other, "objective", old.objective == new.objective),
            (
                Other,
                "early_stop",
                old.early_stop == new.early_stop && time(self) == time(file),
            ),
            (
                Other,
                "aggregate, which can be changed but not removed (use `aggregate: \"true\"` as a no-op)",
                old.aggregate.is_none() || new.aggregate.is_some(),
            ),
        ];
        if let Some(&(change, what, _)) = same.iter().find(|(_, _, same)| !same) {
            let message = format!("the file differs from the sweep in its {what}");
            return Err(ExtendError { change, message });
        }
        Ok(())
    }

    /// A Bayesian search that asks for no more points than were `chosen`, with those outside of its space not counted.
    pub fn counted_within(&self, chosen: &[String]) -> Option<Self> {
        let work = self.sweep()?;
        let mut plan = plan_of(work);
        let outside = chosen.iter().filter(|point| !self.can_have(point)).count();
        match &mut plan.method {
            Method::Bayes(points) if *points as usize <= chosen.len() => {
                *points += u32::try_from(outside).ok()?
            }
            _ => return None,
        }
        let search = Search::Planned(Box::new(plan));
        Some(Self {
            work: Work::Sweep(SweepWork {
                search,
                ..work.clone()
            }),
            ..self.clone()
        })
    }

    /// The beams of a sweep whose points its last file has.
    pub fn beams_of_file(&self) -> Vec<u32> {
        let Some(work) = self.sweep() else {
            return Vec::new();
        };
        let own = of_its_file(work).unwrap_or_default();
        let reals = of_reals(&work.space);
        let identity = |point: &str| identity_with(point, &reals);
        let own: BTreeSet<String> = own.iter().map(|point| identity(point)).collect();
        let has = |index: &u32| {
            work.beam(*index).is_some_and(|(point, _)| {
                work.is_adaptive()
                    || work
                        .point_text(point)
                        .is_some_and(|point| own.contains(&identity(&point)))
            })
        };
        (0..self.task_count()).filter(has).collect()
    }

    /// Whether each value of a point that was chosen is one of its space, its list or an `else`.
    pub fn can_have(&self, point: &str) -> bool {
        let Some((work, plan)) = self.sweep().and_then(|work| Some((work, work.plan()?))) else {
            return true;
        };
        let point = values(point);
        work.space.iter().all(|(name, dimension)| {
            let Some(value) = get(&point, name) else {
                return true;
            };
            // A number is rounded when it is written.
            dimension
                .unit_of(value)
                .is_some_and(|unit| (-1e-3..=1.001).contains(&unit))
                || plan.unmet(name, &point).is_some()
                || plan
                    .given
                    .iter()
                    .any(|given| get(&values(given), name) == Some(value))
        })
    }

    /// What `file` says, with this plan, and where this one is found and waits.
    fn revised(&self, file: &Self, mut plan: Plan) -> Result<Self, String> {
        let (old, new) = self.sweep().zip(file.sweep()).ok_or(NO_SWEEP)?;
        plan.revision = self.revision() + 1;
        plan.aggregate_at = old.aggregate_index();
        let mut parameters = old.own_parameters();
        plan.parameters.retain(|name| !parameters.contains(name));
        parameters.append(&mut plan.parameters);
        plan.parameters = parameters;
        let mut labels = self.labels.clone();
        labels.extend(file.labels.clone());
        let search = Search::Planned(Box::new(plan));
        Ok(Self {
            work: Work::Sweep(SweepWork {
                search,
                ..new.clone()
            }),
            name: self.name.clone(),
            namespace: self.namespace.clone(),
            group: self.group.clone(),
            labels,
            image: self.image.clone(),
            attached: self.attached.clone(),
            project: prism_types::Keyed(self.project.going_on_as(&file.project)),
            ..file.clone()
        })
    }
}

/// Whether two lists have the same, in whatever order.
fn are_same<T: PartialEq>(one: &[T], other: &[T]) -> bool {
    one == other
        || one.len() == other.len()
            && one.iter().all(|each| other.contains(each))
            && other.iter().all(|each| one.contains(each))
}

fn plan_of(work: &SweepWork) -> Plan {
    let (method, seed) = match &work.search {
        Search::Planned(plan) => return (**plan).clone(),
        Search::Grid => (Method::Grid, 0),
        Search::Random { points, seed } => (Method::Random(*points), *seed),
    };
    Plan {
        method,
        seed,
        parameters: work.own_parameters(),
        ..Plan::default()
    }
}

/// The points of a sweep, to be compared with those of `file`.
fn listed(work: &SweepWork, file: &SweepWork) -> Result<PointList, String> {
    let mut listing = PointList::beside(&file.space);
    for point in (0..work.point_count()).filter_map(|index| work.point_text(index)) {
        listing.push(point)?;
    }
    Ok(listing)
}

/// The points that its last file has.
fn of_its_file(work: &SweepWork) -> Result<Vec<String>, String> {
    let mut plan = plan_of(work);
    match plan.list(&work.space) {
        Ok(()) => Ok(plan.points),
        // A random search that repeats points.
        Err(_) => Ok(listed(work, work)?.points),
    }
}

fn given(plan: &Plan) -> Vec<String> {
    plan.given.iter().map(|point| identity(point)).collect()
}

fn is_same_method(was: &Plan, is: &Plan) -> bool {
    match (&was.method, &is.method) {
        (Method::Bayes(_), Method::Bayes(_)) => true,
        (Method::Hyperband(a), Method::Hyperband(b)) => {
            (&a.resource, a.min, a.max, a.factor) == (&b.resource, b.min, b.max, b.factor)
        }
        (Method::Population(a), Method::Population(b)) => a.size == b.size,
        _ => false,
    }
}

/// Whether two files have one method with the same settings, and the same first points.
fn same_search(old: &SweepWork, new: &SweepWork, keep: ExtendPolicy) -> Result<(), String> {
    let (was, is) = (plan_of(old), plan_of(new));
    let same = is_same_method(&was, &is);
    let (listed, lists) = (given(&was), given(&is));
    let has_list = listed.iter().all(|point| lists.contains(point)) || keep == ExtendPolicy::Others;
    let fixed = match (&was.method, &is.method) {
        (Method::Hyperband(_), Method::Hyperband(_)) => {
            "Hyperband `resource`, `min`, `max` or `factor`, but only `passes` can be increased"
        }
        (Method::Population(_), Method::Population(_)) => {
            "population `size`, but only `generations` can be increased"
        }
        _ => "",
    };
    if !same && !fixed.is_empty() {
        return Err(format!("the file has a different {fixed}"));
    }
    if same && (!has_list || old.has_stages() && listed != lists) {
        return Err(
            "the file has a different search: its `list` does not match the sweep's".to_owned(),
        );
    }
    if !same {
        return Err("the file has a different search: an adaptive search cannot be combined with another method; start a new sweep with the best points so far in its `list`".to_owned());
    }
    Ok(())
}

/// Whether a search that learns is the same one, only longer.
fn goes_on(old: &SweepWork, new: &SweepWork, keep: ExtendPolicy) -> Result<(), String> {
    same_search(old, new, keep)?;
    let (was, is) = (plan_of(old), plan_of(new));
    if is.point_count() < was.point_count() - was.added {
        return Err(format!(
            "the search size includes the sweep's {} existing beams, but the file asks for fewer",
            was.point_count()
        ));
    }
    let has = |(name, d): &(String, Dimension)| {
        new.space
            .iter()
            .any(|(n, wide)| n == name && (wide == d || covers(wide, d)))
    };
    let condition = |plan: &Plan, name: &str| {
        plan.conditions
            .iter()
            .find(|c| c.parameter == name)
            .cloned()
    };
    let before = |name: &str| {
        old.space
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, d)| d)
    };
    let is_new = |(name, among): &(String, Vec<String>)| {
        before(name).is_none_or(|d| among.iter().all(|value| d.unit_of(value).is_none()))
    };
    // What a condition says of the earlier points.
    let of_old = |mut condition: Condition| {
        for (name, among) in &mut condition.when {
            among.retain(|value| before(name).is_none_or(|d| d.unit_of(value).is_some()));
            among.sort();
        }
        condition
    };
    // A new parameter is one that no earlier point would have.
    let fits = |(name, _): &(String, Dimension)| match before(name) {
        Some(_) => condition(&was, name).map(of_old) == condition(&is, name).map(of_old),
        None => {
            condition(&is, name).is_some_and(|c| c.otherwise.is_none() && c.when.iter().any(is_new))
        }
    };
    let other = old
        .space
        .iter()
        .find(|one| !has(one))
        .or_else(|| new.space.iter().find(|one| !fits(one)));
    let why = match other {
        _ if keep == ExtendPolicy::Others => return Ok(()),
        Some((name, _)) => {
            format!("the file's space excludes earlier points because {name} changed")
        }
        None if was.seed != is.seed => "the file has a different seed".to_owned(),
        None if old.space != new.space && is.point_count() <= was.point_count() => {
            "the file widens the space but adds no points to the search".to_owned()
        }
        None => return Ok(()),
    };
    Err(format!(
        "{why} (use `prismctl sweep extend` with a larger search to continue anyway)"
    ))
}

fn covers(wide: &Dimension, narrow: &Dimension) -> bool {
    let has = |value: &String| {
        wide.unit_of(value)
            .is_some_and(|unit| (0.0..=1.0).contains(&unit))
    };
    match narrow {
        Dimension::Choice(values) => values.iter().all(has),
        _ if matches!(wide, Dimension::Choice(_)) => false,
        _ => has(&narrow.at_unit(0.0)) && has(&narrow.at_unit(1.0)),
    }
}
