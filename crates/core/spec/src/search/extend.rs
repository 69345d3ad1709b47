//! Extends a sweep. Existing tasks keep their indexes and points; new tasks are appended.

use std::collections::BTreeSet;

use super::listing::{PointList, real_parameters};
use super::{Condition, ExtendError, Method, Plan, SpecChange};
use crate::Attachments;
use crate::job::{JobSpec, Work};
use crate::sweep::{Dimension, Search, SweepWork};
use crate::values::{get, identity, identity_with, values};

/// How to treat a sweep's existing points that the new spec file omits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExtendPolicy {
    /// Keep the omitted points.
    KeepOmitted,
    /// Require every point of the previous file. Points that were added on request are kept.
    RequireSuperset,
}

const NO_SWEEP: &str = "the job is not a sweep";

impl JobSpec {
    /// Returns how many times the job was extended or had its limits changed.
    pub fn revision(&self) -> u32 {
        self.extensions() + u32::from(self.limit_changes())
    }

    /// Returns the revision that the sweep's last extension created, or 0 if there was none.
    pub fn extensions(&self) -> u32 {
        let plan = self.sweep().and_then(SweepWork::plan);
        plan.map_or(0, |plan| plan.revision)
    }

    /// Extends the sweep by at least `more` points from its existing search.
    ///
    /// # Errors
    /// Fails if the job is not a sweep or the search cannot produce that many points.
    pub fn with_more_points(&self, more: u32) -> Result<Self, String> {
        let old = self.sweep().ok_or(NO_SWEEP)?;
        let mut plan = plan_of(old);
        let total = old.point_count().saturating_add(more);
        match &mut plan.method {
            Method::Grid => {
                return Err(
                    "a grid or list has no more points: extend it with a file that has more values"
                        .to_owned(),
                );
            }
            Method::Random(_) => {}
            Method::Bayes(points) => *points = total,
            Method::Hyperband(h) => h.passes = total.div_ceil(h.beams_per_pass()),
            Method::Population(p) => p.generations = total.div_ceil(p.size.max(1)),
        }
        if plan.method.is_adaptive() {
            plan.list(&old.space)?;
            plan.added += plan.point_count() - old.point_count();
        } else {
            let mut listing = point_list(old, old)?;
            plan.draw(&old.space, total, &mut listing)?;
            plan.points = listing.points;
        }
        self.revised(self, plan)
    }

    /// Extends the sweep with the new points of `file`, and adopts the file's aggregate, resources and limits.
    ///
    /// # Errors
    /// Fails if the existing results are not valid for `file`.
    pub fn extended(&self, file: &Self, policy: ExtendPolicy) -> Result<Self, ExtendError> {
        let (old, new) = self.sweep().zip(file.sweep()).ok_or(NO_SWEEP)?;
        self.check_compatible(file)?;
        let mut plan = plan_of(new);
        if old.is_adaptive() || new.is_adaptive() {
            check_continuation(old, new, policy)?;
            plan.added = old.point_count().saturating_sub(new.point_count());
            if plan.added > 0 {
                plan.method = plan_of(old).method;
            }
        } else {
            let (mut listing, new_points) = (point_list(old, new)?, point_list(new, new)?);
            if policy == ExtendPolicy::RequireSuperset
                && let Some(point) = file_points(old)?
                    .iter()
                    .find(|point| !new_points.has(point))
            {
                let message = format!(
                    "the file no longer includes the point {point} (use `prismctl sweep extend` to continue anyway)"
                );
                return Err(message.into());
            }
            listing.merge(new_points.points)?;
            plan.points = listing.points;
        }
        Ok(self.revised(file, plan)?)
    }

    /// Rejects a file whose results would not be comparable with the sweep's.
    fn check_compatible(&self, file: &Self) -> Result<(), ExtendError> {
        use SpecChange::{Command, Env, Other, Project};
        let (old, new) = self.sweep().zip(file.sweep()).ok_or(NO_SWEEP)?;
        let time = |spec: &Self| spec.timeout.filter(|_| spec.time_counts);
        let names = |work: &SweepWork| Vec::from_iter(work.runners.iter().map(|r| r.name.clone()));
        let same_objective = old.objective == new.objective;
        let same_pattern = self.project.metric_pattern == file.project.metric_pattern;
        let same_volumes = same_elements(&self.volumes, &file.volumes);
        let same = [
            (
                Other,
                "list of runners, which cannot change",
                names(old) == names(new),
            ),
            (Command, "script or command", old.runners == new.runners),
            (Other, "flags", self.project.flags == file.project.flags),
            (Other, "files", same_elements(&self.files, &file.files)),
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
                "image settings, inputs, network, services, secrets, model_apis, devices or named volumes",
                self.attached_with_budget_of(file).as_written() == file.attached.as_written(),
            ),
            (Other, "isolation", self.isolation == file.isolation),
            (Other, "volumes", same_volumes),
            (Other, "checkpoints", self.checkpoints == file.checkpoints),
            (Other, "after", same_elements(&self.after, &file.after)),
            (Other, "objective", same_objective && same_pattern),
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
        if let Some(&(change, field, _)) = same.iter().find(|(_, _, same)| !same) {
            let message = format!("the file differs from the sweep in its {field}");
            return Err(ExtendError { change, message });
        }
        Ok(())
    }

    /// A model budget is a limit like any other, so a new one leaves the results valid.
    fn attached_with_budget_of(&self, file: &Self) -> Attachments {
        Attachments {
            model_budget: file.attached.model_budget,
            ..self.attached.0.clone()
        }
    }

    /// Enlarges a Bayesian search by the number of `chosen` points outside its space. Returns
    /// `None` for other methods, or if the search already asks for more points than were chosen.
    pub fn with_replacement_points(&self, chosen: &[String]) -> Option<Self> {
        let work = self.sweep()?;
        let mut plan = plan_of(work);
        let outside = chosen
            .iter()
            .filter(|point| !self.contains_point(point))
            .count();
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

    /// Returns the beams (trials) whose points are in the sweep's latest spec file.
    pub fn beams_of_file(&self) -> Vec<u32> {
        let Some(work) = self.sweep() else {
            return Vec::new();
        };
        let file_point_ids = file_points(work).unwrap_or_default();
        let reals = real_parameters(&work.space);
        let identity = |point: &str| identity_with(point, &reals);
        let file_point_ids: BTreeSet<String> =
            file_point_ids.iter().map(|point| identity(point)).collect();
        let has = |index: &u32| {
            work.beam(*index).is_some_and(|(point, _)| {
                work.is_adaptive()
                    || work
                        .point_text(point)
                        .is_some_and(|point| file_point_ids.contains(&identity(&point)))
            })
        };
        (0..self.task_count()).filter(has).collect()
    }

    /// Whether every value of a chosen point comes from the space, the point list or an `else`.
    pub fn contains_point(&self, point: &str) -> bool {
        let Some((work, plan)) = self.sweep().and_then(|work| Some((work, work.plan()?))) else {
            return true;
        };
        let point = values(point);
        work.space.iter().all(|(name, dimension)| {
            let Some(value) = get(&point, name) else {
                return true;
            };
            // Allow for the rounding of formatted numbers.
            dimension
                .unit_of(value)
                .is_some_and(|unit| (-1e-3..=1.001).contains(&unit))
                || plan.unmet(name, &point).is_some()
                || plan
                    .given
                    .iter()
                    .any(|listed_point_ids| get(&values(listed_point_ids), name) == Some(value))
        })
    }

    /// Builds the next revision from `file` and `plan`, keeping this job's name, namespace, group,
    /// image and attachments.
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
        // The plan's revision includes the changes that the label counted.
        labels.remove(crate::REVISION_LABEL);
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
            attached: prism_types::Keyed(self.attached_with_budget_of(file)),
            project: prism_types::Keyed(self.project.with_beam_versions_of(&file.project)),
            ..file.clone()
        })
    }
}

/// Whether two lists have the same elements in any order.
fn same_elements<T: PartialEq>(one: &[T], other: &[T]) -> bool {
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

/// Lists a sweep's points for comparison with those of `file`.
fn point_list(work: &SweepWork, file: &SweepWork) -> Result<PointList, String> {
    let mut listing = PointList::for_space(&file.space);
    for point in (0..work.point_count()).filter_map(|index| work.point_text(index)) {
        listing.push(point)?;
    }
    Ok(listing)
}

/// Returns the points of the sweep's latest spec file.
fn file_points(work: &SweepWork) -> Result<Vec<String>, String> {
    let mut plan = plan_of(work);
    match plan.list(&work.space) {
        Ok(()) => Ok(plan.points),
        // Listing fails for a random search that repeats points.
        Err(_) => Ok(point_list(work, work)?.points),
    }
}

fn listed_point_ids(plan: &Plan) -> Vec<String> {
    plan.given.iter().map(|point| identity(point)).collect()
}

fn is_same_method(old_plan: &Plan, new_plan: &Plan) -> bool {
    match (&old_plan.method, &new_plan.method) {
        (Method::Bayes(_), Method::Bayes(_)) => true,
        (Method::Hyperband(a), Method::Hyperband(b)) => {
            (&a.resource, a.min, a.max, a.factor) == (&b.resource, b.min, b.max, b.factor)
        }
        (Method::Population(a), Method::Population(b)) => a.size == b.size,
        _ => false,
    }
}

/// Checks that both sweeps have the same method, settings and initial points.
fn check_same_search(old: &SweepWork, new: &SweepWork, policy: ExtendPolicy) -> Result<(), String> {
    let (old_plan, new_plan) = (plan_of(old), plan_of(new));
    let same = is_same_method(&old_plan, &new_plan);
    let (old_list, new_list) = (listed_point_ids(&old_plan), listed_point_ids(&new_plan));
    let has_list = old_list.iter().all(|point| new_list.contains(point))
        || policy == ExtendPolicy::KeepOmitted;
    let fixed = match (&old_plan.method, &new_plan.method) {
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
    if same && (!has_list || old.has_stages() && old_list != new_list) {
        return Err(
            "the file has a different search: its `list` does not match the sweep's".to_owned(),
        );
    }
    if !same {
        return Err("the file has a different search: an adaptive search cannot be combined with another method; start a new sweep with the best points so far in its `list`".to_owned());
    }
    Ok(())
}

/// Checks that `new` continues the adaptive search of `old`.
fn check_continuation(
    old: &SweepWork,
    new: &SweepWork,
    policy: ExtendPolicy,
) -> Result<(), String> {
    check_same_search(old, new, policy)?;
    let (old_plan, new_plan) = (plan_of(old), plan_of(new));
    if new_plan.point_count() < old_plan.point_count() - old_plan.added {
        return Err(format!(
            "the search size includes the sweep's {} existing beams, but the file asks for fewer",
            old_plan.point_count()
        ));
    }
    let is_covered = |(name, d): &(String, Dimension)| {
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
    let old_dimension = |name: &str| {
        old.space
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, d)| d)
    };
    let is_new = |(name, allowed): &(String, Vec<String>)| {
        old_dimension(name).is_none_or(|d| allowed.iter().all(|value| d.unit_of(value).is_none()))
    };
    // Restrict a condition to the values that earlier points could have.
    let restrict_to_old = |mut condition: Condition| {
        for (name, allowed) in &mut condition.when {
            allowed.retain(|value| old_dimension(name).is_none_or(|d| d.unit_of(value).is_some()));
            allowed.sort();
        }
        condition
    };
    // A new parameter is allowed only if no earlier point would have it.
    let fits = |(name, _): &(String, Dimension)| match old_dimension(name) {
        Some(_) => {
            condition(&old_plan, name).map(restrict_to_old)
                == condition(&new_plan, name).map(restrict_to_old)
        }
        None => condition(&new_plan, name)
            .is_some_and(|c| c.otherwise.is_none() && c.when.iter().any(is_new)),
    };
    let changed = old
        .space
        .iter()
        .find(|one| !is_covered(one))
        .or_else(|| new.space.iter().find(|one| !fits(one)));
    let why = match changed {
        _ if policy == ExtendPolicy::KeepOmitted => return Ok(()),
        Some((name, _)) => {
            format!("the file's space excludes earlier points because {name} changed")
        }
        None if old_plan.seed != new_plan.seed => "the file has a different seed".to_owned(),
        None if old.space != new.space && new_plan.point_count() <= old_plan.point_count() => {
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
