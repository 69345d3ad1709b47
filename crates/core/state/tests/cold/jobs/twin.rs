//! Runs random commands on two states, of which one cools its jobs. They must answer alike.

use std::sync::Arc;

use prism_spec::{ImageRef, JobSpec, TreeSpec};
use prism_state::*;
use prism_state_kit::*;
use prism_types::*;
use proptest::prelude::*;

use super::{TEAMS, with_file, world};
use crate::random::{Run, steps};

const NAMES: [&str; 4] = ["load", "load-more", "train", "batch"];
const SORTS: [JobSort; 4] = [
    JobSort::Name,
    JobSort::Finished,
    JobSort::Tasks,
    JobSort::Failed,
];

fn pick<T: Copy>(items: &[T], n: u8) -> T {
    items[usize::from(n) % items.len()]
}

/// Filters of every kind, given a time that splits the jobs.
pub(super) fn filters(time: u64) -> Vec<JobFilter> {
    let text = |text: &str| Some(text.to_owned());
    let tier = || vec![("tier".to_owned(), vec!["0".to_owned(), "1".to_owned()])];
    let changes: [&dyn Fn(&mut JobFilter); 17] = [
        &|_| {},
        &|it| it.visibility.within = Some(name(TEAMS[1])),
        &|it| it.visibility = Visibility::of(&name(TEAMS[0])),
        &|it| it.states = Some(vec![JobState::Cancelled, JobState::Queued]),
        &|it| it.is_sweep = Some(true),
        &|it| it.has_failures = Some(true),
        &|it| it.name = text("load"),
        &|it| it.group = text("batch"),
        &|it| it.search = text("oad"),
        &|it| it.search = Some(job_id(2).to_string()),
        &|it| it.labels = tier(),
        &|it| it.owner = text("user-1"),
        &|it| (it.owner, it.labels) = (text("user-0"), tier()),
        &|it| it.created = Some(0..time),
        &|it| it.finished = Some(time..u64::MAX),
        &|it| (it.finished, it.labels) = (Some(0..time), tier()),
        &|it| it.has_project_files = true,
    ];
    let build = |change: &dyn Fn(&mut JobFilter)| {
        let mut filter = JobFilter::default();
        change(&mut filter);
        filter
    };
    changes.map(build).into()
}

/// The first pages of a list in each order and direction.
pub(super) fn pages(state: &State, filter: &JobFilter, limit: usize) -> Vec<Vec<JobSummary>> {
    let mut pages = Vec::new();
    for (sort, ascending) in SORTS.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let first = state
            .sorted_jobs(filter, sort, ascending, None, limit)
            .expect("dense matches");
        let last = first.last().map(|job| sort.position(job));
        let second = state.sorted_jobs(filter, sort, ascending, last.as_ref(), limit);
        pages.push(second.expect("dense matches"));
        pages.push(first);
    }
    pages.push(state.matching_jobs(filter, ..).rev().take(limit).collect());
    pages.push(
        state
            .matching_jobs(filter, job_id(3)..)
            .take(limit)
            .collect(),
    );
    pages
}

#[track_caller]
fn assert_same_records(hot: &World, cold: &World) {
    cold.check();
    assert!(hot.state.jobs().eq(cold.state.jobs()));
    let moves = [
        "cold", "jobs", "specs", "tasks", "attempts", "sweeps", "owners",
    ];
    let stays =
        |it: &(&Vec<u8>, &Vec<u8>)| !moves.iter().any(|kind| it.0.starts_with(kind.as_bytes()));
    assert!(
        hot.store
            .iter()
            .filter(stays)
            .eq(cold.store.iter().filter(stays))
    );
    let facts = |state: &State| {
        let usage = TEAMS.map(|team| state.finished_job_usage(&name(team)));
        let times = (state.latest_time(), state.latest_id_time());
        let files = (state.finished_job_trees(), state.job_image_names());
        let flags = (state.has_job_trees(), state.has_job_outputs());
        let impact = data_impact(state, &DataAction::RemoveNode(node_id(0), &[]));
        (
            usage,
            times,
            files,
            flags,
            impact,
            state.task_totals(),
            state.job_count(),
        )
    };
    assert_eq!(facts(&hot.state), facts(&cold.state));
}

#[track_caller]
fn assert_same_lists(hot: &State, cold: &State, time: TimeMs) {
    for filter in filters(time.0) {
        assert_eq!(
            hot.job_counts(&filter),
            cold.job_counts(&filter),
            "{filter:?}"
        );
        assert_eq!(
            pages(hot, &filter, 3),
            pages(cold, &filter, 3),
            "{filter:?}"
        );
    }
    for text in NAMES.into_iter().chain(["trian"]) {
        for visibility in [Visibility::everything(), Visibility::of(&name(TEAMS[1]))] {
            let find = |state: &State| {
                let found = state.find_job(text, &visibility).map(Job::id);
                (found, state.job_as_of(text, &visibility, time))
            };
            assert_eq!(find(hot), find(cold));
        }
    }
}

fn job_spec([a, b, c]: [u8; 3]) -> JobSpec {
    let work = match a % 3 {
        0 => sweep(2, true, false),
        n => array(n.into()),
    };
    let mut spec = in_namespace(pick(&[TEAMS[0], TEAMS[0], TEAMS[1]], a / 3), work);
    (spec.name, spec.retries) = (name(pick(&NAMES, b)), 0);
    spec.group = (b / 4 % 2 == 0).then(|| name("batch"));
    spec.labels.insert("tier".into(), (b / 8 % 3).to_string());
    spec.single_instance = a / 9 % 5 == 0;
    if c % 2 == 0 {
        let condition = pick(&["", "", "any:", "some:"], c / 2);
        spec.after = vec![format!(
            "{condition}{}",
            pick(&["batch", "batch", "load"], c / 8)
        )];
    }
    if c % 5 == 0 {
        spec.project.outputs.paths.push("out".into());
    }
    if c % 7 == 0 {
        spec.image = ImageRef::Named(format!("image-{}", b % 2));
        spec.project.trees.push(TreeSpec {
            at: "/project".into(),
            sha256: format!("{b:064x}"),
            version: String::new(),
            beam_version: None,
        });
    }
    spec
}

/// Two states that get the same commands.
struct WorldPair {
    hot: World,
    cold: World,
    submitted: u64,
}

impl WorldPair {
    fn send(&mut self, command: impl Into<Command>, user: Option<u8>) {
        let origin = user.map(|user| Origin {
            actor: Actor::Token {
                id: TokenId::new(1, user.into()),
                name: format!("user-{user}").into(),
            },
            op: "job.submit".into(),
            from: "".into(),
            request_id: "".into(),
        });
        let proposal = Proposal {
            origin,
            ..command.into().into()
        };
        assert_eq!(self.hot.propose(&proposal), self.cold.propose(&proposal));
        assert_eq!(self.hot.actions, self.cold.actions);
    }

    fn run_tasks(&mut self, job: JobId, outcomes: u8) {
        let ready = self
            .hot
            .state
            .job(job)
            .map(|it| it.ready().flatten().collect());
        let (node, tasks): (_, Vec<u32>) = (
            node_id(u32::from(outcomes) / 128),
            ready.unwrap_or_default(),
        );
        let placements = vec![Placement {
            job,
            node,
            slots: 4,
            tasks: tasks.clone(),
        }];
        let plan = Plan {
            placements,
            ..Plan::default()
        };
        self.send(JobCommand::Assign(plan), None);
        let finish = |index: u32| {
            let report = if outcomes >> (index * 2 % 8) & 3 == 0 {
                exit(1)
            } else {
                success()
            };
            result(
                self.hot.task_ref(job, index),
                report,
                Some("{\"acc\": 0.5}"),
            )
        };
        let results = tasks.into_iter().map(finish).collect();
        self.send(JobCommand::Finished { node, results }, None);
    }

    fn extend(&mut self, id: JobId) {
        let Some(old) = self.hot.state.job(id).map(Job::spec) else {
            return;
        };
        let work = sweep(i64::from(old.task_count()) + 1, true, false).work;
        let to = Submission {
            id,
            spec: Arc::new(JobSpec {
                work,
                ..(**old).clone()
            }),
            blobs: Vec::new(),
            seed: 0,
        };
        let incomplete = IncompleteBeams::default();
        self.send(JobCommand::ExtendSweep { to, incomplete }, None);
    }

    fn step(&mut self, op: u8, [a, b, c]: [u8; 3]) {
        let id = job_id(u64::from(a) % self.submitted.max(1) + 1);
        self.hot.now = self.hot.now.after(Millis(2_000));
        self.cold.now = self.hot.now;
        match op {
            0..8 => {
                self.submitted += 1;
                let submit = with_file(self.submitted, job_spec([a, b, c]), c % 3 + 1);
                self.send(submit, Some(b % 2));
                if op < 5 {
                    self.run_tasks(job_id(self.submitted), a ^ c);
                }
            }
            8..10 => self.run_tasks(id, b),
            10 => self.send(JobCommand::Cancel { id }, None),
            11..13 => self.send(JobCommand::Retry { id }, None),
            13 => self.send(JobCommand::Remove { id }, None),
            14 => self.extend(id),
            _ => {
                let rule = Retention {
                    age: (a % 3 == 0).then(|| Millis(u64::from(b) * 500)),
                    jobs: (a % 3 == 1).then_some(u32::from(b) % 12),
                    size: (a % 3 == 2).then(|| Bytes(u64::from(b) << 8)),
                };
                let name = name(pick(&TEAMS, c));
                self.send(ClusterCommand::SetRetention { name, rule }, None);
                self.send(ClusterCommand::Expire(expiry()), None);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 48,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn cooling_after_each_command_changes_no_task(steps in steps()) {
        let (mut hot, mut cold) = (Run::new(), Run::new());
        for run in [&mut hot, &mut cold] {
            run.w.ok(ClusterCommand::UpgradeFormat);
        }
        for step in steps {
            hot.step(step);
            cold.step(step);
            cold.w.cool_all();
            assert_same_records(&hot.w, &cold.w);
        }
        hot.finish_all();
        cold.finish_all();
        cold.w.cool_all();
        assert_same_records(&hot.w, &cold.w);
        cold.check();
    }

    #[test]
    fn cooling_changes_no_name_group_list_or_retention(
        steps in prop::collection::vec((0u8..16, any::<[u8; 3]>()), 1..80),
        cool_every in 1usize..5,
    ) {
        let mut twins = WorldPair { hot: world(), cold: world(), submitted: 0 };
        let middle = twins.hot.now.after(Millis(steps.len() as u64 * 1_000));
        for (n, (op, arguments)) in steps.into_iter().enumerate() {
            twins.step(op, arguments);
            if n % cool_every == 0 {
                twins.cold.cool_all();
            }
            assert_same_records(&twins.hot, &twins.cold);
        }
        assert_same_lists(&twins.hot.state, &twins.cold.state, middle);
    }
}
