//! Simulates two teams over a year of work, removal and re-creation, using the real state, a virtual clock and an independent
//! model. Data must never leak between namespaces, including from an earlier namespace with the same name.

use crate::common;

use std::collections::BTreeSet;
use std::sync::Arc;

use common::*;
use prism_sim::rng::Rng;
use prism_spec::{JobSpec, SandboxSpec};
use prism_state::{
    AccessCommand, ClusterCommand, Command, InstanceCommand, JobCommand, Quota, Retention, Subject,
    Visibility,
};
use prism_types::{Id, JobId, Millis, Name, TimeMs};

const DAY: u64 = Millis::DAY.0;

struct Team {
    name: Name,
    days: u64,
    most: usize,
    /// Its jobs that are to be there, with their ends.
    jobs: Vec<(JobId, TimeMs)>,
    /// All that it has made since its namespace was.
    own: BTreeSet<Id>,
}

impl Team {
    fn arrive(&mut self, w: &mut World) {
        w.ok(namespace(self.name.as_str(), Quota::default()));
        let (age, jobs) = (Some(Millis(self.days * DAY)), u32::try_from(self.most).ok());
        let rule = Retention {
            age,
            jobs,
            size: None,
        };
        w.ok(Command::Cluster(ClusterCommand::SetRetention {
            name: self.name.clone(),
            rule,
        }));
        (self.jobs, self.own) = Default::default();
    }

    /// Both teams use the same few names.
    fn work(&mut self, w: &mut World, rng: &mut Rng) {
        w.advance(1_000);
        let name = name(&format!("job-{}", rng.below(5)));
        let spec = JobSpec {
            name,
            ..in_namespace(self.name.as_str(), array(1))
        };
        let job = w.submit(w.now.0, spec);
        w.place(job, 0, [0]);
        w.finish_with(job, 0, 0, "{\"ok\":1}");
        self.jobs.push((job, w.now));
        let (id, namespace) = (sandbox_id(w.now.0), self.name.clone());
        let spec = Arc::new(SandboxSpec {
            namespace,
            ..sandbox_spec(Some("box"))
        });
        w.ok(Command::Instance(InstanceCommand::CreateSandbox {
            id,
            spec,
        }));
        w.ok(Command::Instance(InstanceCommand::DeleteSandbox { id }));
        self.own.extend([job.0, id.0]);
        if rng.below(10) == 0 {
            let which = usize::try_from(rng.below(self.jobs.len() as u64)).expect("it is small");
            w.ok(Command::Job(JobCommand::Remove {
                id: self.jobs.remove(which).0,
            }));
        }
    }

    /// Asks for these ids and all names, as one who sees its namespace only.
    fn check_answers(&self, w: &World, ids: impl Iterator<Item = Id>) {
        let (state, visibility) = (&w.state, Visibility::of(&self.name));
        let names = (0..5).map(|n| format!("job-{n}")).chain(["box".to_owned()]);
        for text in ids.map(|id| id.to_string()).chain(names) {
            let found = [
                state
                    .lookup_job(&text, &visibility)
                    .ok()
                    .flatten()
                    .map(|job| job.id().0),
                state
                    .find_removed("job", &text, &visibility)
                    .map(|removed| removed.id),
                state
                    .find_kept_sandbox(&text, &visibility)
                    .ok()
                    .map(|sandbox| sandbox.id.0),
                state
                    .last_sandbox(&text, &visibility)
                    .map(|sandbox| sandbox.id.0),
            ];
            assert!(
                found.iter().flatten().all(|id| self.own.contains(id)),
                "{text}"
            );
            let is_own_job = |id: Id| self.own.contains(&id) && job_id(id.unix_ms()).0 == id;
            let is_told = found[0].or(found[1]).is_some();
            assert!(
                is_told || !text.parse().is_ok_and(is_own_job),
                "{text} vanished unsaid"
            );
        }
    }

    fn check_lists(&mut self, w: &World) {
        let is_young = |at: TimeMs| at.0 + self.days * DAY > w.now.0;
        self.jobs.retain(|(_, ended)| is_young(*ended));
        self.jobs.drain(..self.jobs.len().saturating_sub(self.most));
        let (state, visibility) = (&w.state, Visibility::of(&self.name));
        let listed = state
            .jobs()
            .filter(|job| visibility.can_access(&job.spec().namespace));
        assert!(
            listed
                .map(|job| job.id())
                .eq(self.jobs.iter().map(|(id, _)| *id))
        );
        for event in w
            .events()
            .iter()
            .filter(|event| state.is_event_visible(&visibility, event))
        {
            let id = match event.subject {
                Subject::Job(id) | Subject::Task(id, _) => id.0,
                Subject::Sandbox(id) => id.0,
                _ => continue,
            };
            assert!(self.own.contains(&id) && is_young(event.at), "{event:?}");
        }
    }
}

fn year(seed: u64) {
    let (mut w, mut rng) = (World::new(1, 4), Rng::new(seed));
    let mut teams = [("amber", 30, 1_000), ("birch", 90, 40)].map(|(team, days, most)| {
        let (jobs, own) = Default::default();
        Team {
            name: name(team),
            days,
            most,
            jobs,
            own,
        }
    });
    w.ok(Command::Cluster(ClusterCommand::SetDefaultRetention(
        Retention::default(),
    )));
    teams.iter_mut().for_each(|team| team.arrive(&mut w));
    let mut all = BTreeSet::new();
    for day in 1..=365 {
        for team in &mut teams {
            (0..rng.below(6)).for_each(|_| team.work(&mut w, &mut rng));
            all.extend(team.own.iter().copied());
            if rng.below(120) == 0 {
                w.ok(Command::Access(AccessCommand::RemoveNamespace {
                    name: team.name.clone(),
                }));
                team.arrive(&mut w);
            }
        }
        for team in &teams {
            // Today's, while their sandboxes are remembered, and a part of all before.
            let today = all.iter().rev().take(20);
            team.check_answers(
                &w,
                today.chain(all.iter().skip(day % 16).step_by(16)).copied(),
            );
        }
        if rng.below(20) == 0 {
            w.state = w.reloaded();
            w.ok(Command::Cluster(ClusterCommand::TakeOver));
        }
        w.advance(DAY);
        w.expire();
        teams.iter_mut().for_each(|team| team.check_lists(&w));
        let jobs: usize = teams.iter().map(|team| team.jobs.len()).sum();
        for prefix in ["jobs/", "specs/", "tasks/", "results/"] {
            let stored = w
                .store
                .keys()
                .filter(|key| key.starts_with(prefix.as_bytes()));
            assert_eq!(stored.count(), jobs, "{prefix} on day {day}");
        }
        assert!(w.state.footprint().0 <= jobs as u64 * 5_000);
    }
    w.check();
    leave_alone(w);
}

/// All goes, and at last also what is remembered of that.
fn leave_alone(mut w: World) {
    for _ in 0..2 {
        w.advance(401 * DAY);
        w.expire();
    }
    let left: Vec<_> = w
        .store
        .keys()
        .map(|key| String::from_utf8_lossy(key))
        .collect();
    let kinds: Vec<_> = left
        .iter()
        .filter_map(|key| key.split('/').next())
        .collect();
    assert_eq!(
        kinds,
        [
            "history",
            "meta",
            "namespaces",
            "namespaces",
            "nodes",
            "retention"
        ]
    );
}

#[test]
fn each_team_has_what_its_rule_says_and_nothing_of_anybody_else() {
    (1..=3).for_each(year);
}
