//! Tests scheduling guarantees: no idle capacity while work fits, reservations for starved jobs, and avoidance of
//! failing nodes.

use crate::common;
use crate::rounds;

use common::*;
use prism_scheduler::{Config, explain_job};
use prism_state::*;
use prism_types::*;
use proptest::prelude::*;
use rounds::*;

/// A job that only node 0 can run.
fn plain(count: u32) -> prism_spec::JobSpec {
    let mut spec = array(count);
    spec.isolation = prism_spec::IsolationSpec::None;
    spec
}

/// `first` alone runs plain processes.
fn one_special(nodes: u32) -> World {
    let mut w = World::new(nodes, 2);
    for n in 0..nodes {
        let mut registration = registration(n, 2);
        registration.allow_plain = n == 0;
        w.ok(Command::Cluster(ClusterCommand::RegisterNode(Box::new(
            registration,
        ))));
    }
    w
}

#[test]
fn who_waits_for_one_node_holds_up_no_other() {
    let mut w = one_special(3);
    let v = views(3, 4);
    let tools = w.submit(1, plain(40));
    round(&mut w, &v);
    assert_eq!(slot_count(&w, tools), 4);
    let mut urgent = plain(1);
    urgent.priority = 10;
    let urgent = w.submit(2, urgent);
    let after = w.submit(3, array(2));
    let (_, plan) = round(&mut w, &v);
    assert_eq!((slot_count(&w, urgent), slot_count(&w, after)), (0, 2));
    assert_eq!(
        plan.recalls,
        [(tools, node_id(0))],
        "what waits there is called back"
    );
    finish_one_per_slot(&mut w, 3, &success());
    round(&mut w, &v);
    assert_eq!(slot_count(&w, urgent), 1);
}

#[test]
fn thousands_that_find_no_room_hold_up_nobody() {
    let mut w = World::new(1, 4);
    for n in 1..=5_000 {
        let mut spec = array(2);
        // Some fit nowhere, and some only when the node is empty.
        spec.resources = cores(if n % 2 == 0 { 64_000 } else { 4_000 }, 256);
        w.ok(submission(n, spec));
    }
    let v = views(1, 0);
    round(&mut w, &v);
    let small = w.submit(6_000, array(1));
    round(&mut w, &v);
    assert_eq!(slot_count(&w, small), 0, "the node is full");
    let mut w = World::new(2, 4);
    for n in 1..=5_000 {
        let mut spec = array(2);
        spec.resources = cores(64_000, 256);
        w.ok(submission(n, spec));
    }
    let small = w.submit(6_000, array(1));
    round(&mut w, &views(2, 0));
    assert_eq!(slot_count(&w, small), 1);
}

#[test]
fn those_at_their_own_limit_hold_up_nobody() {
    let mut w = World::new(1, 1_000);
    let v = views(1, 1);
    for n in 1..=600 {
        let mut spec = array(10);
        spec.concurrency = Some(1);
        w.ok(submission(n, spec));
    }
    while !plan_is_empty(&w, &v) {
        round(&mut w, &v);
    }
    let late = w.submit(700, array(3));
    round(&mut w, &v);
    assert_eq!(slot_count(&w, late), 3);
}

#[test]
fn a_job_that_wants_a_whole_node_gets_one_and_the_others_work_on() {
    let mut w = World::new(3, 2);
    let v = views(3, 2);
    let small = w.submit(1, array(10_000));
    round(&mut w, &v);
    let mut spec = array(1);
    spec.resources = cores(2_000, 256);
    let whole = w.submit(2, spec);
    for _ in 0..4 {
        round(&mut w, &v);
        if slot_count(&w, whole) == 1 {
            break;
        }
        assert!(slot_count(&w, small) >= 8, "two nodes work on");
        finish_one_per_slot(&mut w, 3, &success());
    }
    assert_eq!(slot_count(&w, whole), 1);
}

#[test]
fn a_job_that_wants_the_only_node_is_not_overtaken_by_younger_ones() {
    let mut w = World::new(1, 2);
    let v = views(1, 2);
    let mut spec = array(10_000);
    spec.resources = cores(500, 32);
    w.submit(1, spec);
    round(&mut w, &v);
    let mut spec = array(1);
    spec.resources = cores(2_000, 32);
    let whole = w.submit(2, spec);
    let mut spec = array(1);
    spec.resources = cores(500, 32);
    let younger = [3, 4, 5].map(|n| w.submit(n, spec.clone()));
    for _ in 0..8 {
        round(&mut w, &v);
        if slot_count(&w, whole) == 1 {
            break;
        }
        assert!(younger.iter().all(|id| slot_count(&w, *id) == 0));
        finish_one_per_slot(&mut w, 1, &success());
    }
    assert_eq!(slot_count(&w, whole), 1);
}

#[test]
fn a_node_that_fails_what_others_complete_is_left_out() {
    let mut w = World::new(2, 2);
    let v = views(2, 4);
    let mut spec = array(200);
    spec.retries = 3;
    let job = w.submit(1, spec);
    let no = |w: &World, n| w.state.node(node_id(n)).unwrap().record().no;
    let (bad, good) = (no(&w, 0), no(&w, 1));
    let mut failed = 0;
    for _ in 0..200 {
        round(&mut w, &v);
        failed += w.job(job).lanes_on(bad);
        finish_one_per_slot_on(&mut w, 0, &exit(1));
        finish_one_per_slot_on(&mut w, 1, &success());
        w.advance(60_000);
        w.ok(Command::Cluster(ClusterCommand::Tick));
    }
    assert_eq!(w.job(job).record().state, JobState::Completed);
    assert!(failed <= 16, "{failed} attempts on the node that fails all");
    assert_eq!(w.job(job).lanes_on(good), 0);
}

#[test]
fn the_last_open_node_is_not_left_out() {
    let mut w = World::new(2, 2);
    let v = views(2, 0);
    let job = w.submit(1, array(200));
    let no = w.state.node(node_id(0)).unwrap().record().no;
    for _ in 0..3 {
        round(&mut w, &v);
        finish_one_per_slot_on(&mut w, 0, &exit(1));
        finish_one_per_slot_on(&mut w, 1, &success());
    }
    round(&mut w, &v);
    assert_eq!(w.job(job).lanes_on(no), 0);
    w.ok(Command::Cluster(ClusterCommand::Cordon {
        id: node_id(1),
        on: true,
    }));
    round(&mut w, &v);
    assert_eq!(w.job(job).lanes_on(no), 4);
}

/// Namespace `many` has `jobs` jobs of `tasks` tasks; they are older than whatever follows.
fn crowded(w: &mut World, jobs: u64, tasks: u32, each: Resources) {
    w.ok(namespace("many", Quota::default()));
    for n in 1..=jobs {
        let mut spec = in_namespace("many", array(tasks));
        spec.resources = each;
        w.ok(submission(n, spec));
    }
}

#[test]
fn a_namespace_gets_half_however_many_jobs_the_other_has() {
    for (jobs, tasks) in [(7, 10_000), (2_000, 1)] {
        for is_late in [false, true] {
            let mut w = World::new(2, 2);
            let v = views(2, 4);
            crowded(&mut w, jobs, tasks, cores(500, 64));
            if is_late {
                round(&mut w, &v);
            }
            let one = w.submit(5_000, array(10_000));
            for step in 0..12 {
                round(&mut w, &v);
                if !is_late || step > 5 {
                    assert_eq!(
                        slot_count(&w, one),
                        4,
                        "{jobs} jobs, {is_late}, step {step}"
                    );
                }
                finish_one_per_slot(&mut w, 2, &success());
            }
        }
    }
}

#[test]
fn namespaces_take_turns_where_one_task_fills_all() {
    let mut w = World::new(1, 2);
    let v = views(1, 4);
    crowded(&mut w, 50, 1, cores(2_000, 64));
    let mut spec = array(1);
    spec.resources = cores(2_000, 64);
    let late = w.submit(100, spec);
    for _ in 0..2 {
        round(&mut w, &v);
        finish_one_per_slot(&mut w, 1, &success());
    }
    assert_eq!(w.job_state(late), JobState::Completed);
}

#[test]
fn a_node_that_cannot_run_a_job_is_no_part_of_its_share() {
    let mut w = one_special(2);
    let v = views(2, 2);
    w.submit(1, plain(100));
    round(&mut w, &v);
    let second = w.submit(2, plain(1));
    for _ in 0..4 {
        round(&mut w, &v);
        if slot_count(&w, second) == 1 {
            break;
        }
        finish_one_per_slot(&mut w, 2, &success());
    }
    assert_eq!(slot_count(&w, second), 1);
}

#[test]
fn what_waits_behind_long_tasks_goes_to_a_node_that_has_run_out() {
    let mut w = World::new(2, 2);
    let v = views(2, 16);
    let job = w.submit(1, array(100));
    for _ in 0..60 {
        round(&mut w, &v);
        finish_one_per_slot_on(&mut w, 1, &success());
    }
    assert_eq!(w.job(job).counts().of(TaskState::Completed), 96);
    assert!(plan_is_empty(&w, &v));
}

#[test]
fn what_waits_behind_long_tasks_comes_before_less_urgent_work() {
    let mut w = World::new(2, 2);
    let v = views(2, 16);
    let mut spec = array(100);
    spec.priority = 1;
    let job = w.submit(1, spec);
    w.submit(2, array(10_000));
    for _ in 0..60 {
        round(&mut w, &v);
        finish_one_per_slot_on(&mut w, 1, &success());
    }
    assert_eq!(w.job(job).counts().of(TaskState::Completed), 96);
}

#[test]
fn an_urgent_array_takes_every_place_that_comes_free() {
    let mut w = World::new(2, 2);
    let v = views(2, 16);
    w.submit(1, array(10_000));
    round(&mut w, &v);
    let mut spec = array(100);
    spec.priority = 1;
    let urgent = w.submit(2, spec);
    for n in [0, 1] {
        round(&mut w, &v);
        finish_one_per_slot_on(&mut w, n, &success());
    }
    round(&mut w, &v);
    assert_eq!(slot_count(&w, urgent), 8);
}

#[test]
fn a_priority_takes_nothing_from_another_namespace_and_a_low_one_gives_way() {
    for (loud, quiet, gets) in [(50, 0, 4), (50, 3, 4), (0, -1, 0)] {
        let (mut w, v) = (World::new(2, 2), views(2, 16));
        w.ok(namespace("loud", Quota::default()));
        let job = |team, priority| prism_spec::JobSpec {
            priority,
            ..in_namespace(team, array(10_000))
        };
        let urgent = w.submit(1, job("loud", loud));
        let behind = w.submit(2, job("loud", loud - 1));
        round(&mut w, &v);
        let other = w.submit(3, job("default", quiet));
        for _ in 0..6 {
            round(&mut w, &v);
            finish_one_per_slot(&mut w, 2, &success());
        }
        round(&mut w, &v);
        let held = [urgent, behind, other].map(|job| slot_count(&w, job));
        assert_eq!(held, [8 - gets, 0, gets], "{loud} beside {quiet}");
    }
}

#[test]
fn within_a_quota_who_has_nothing_gets_its_turn_and_who_never_fits_holds_up_nobody() {
    for (priority, cpu, gets) in [(1, 1_000, 1), (0, 500, 1), (1, 1_500, 0)] {
        let mut w = World::new(2, 2);
        let v = views(2, 16);
        let quota = Quota {
            cpu: Some(MilliCpu(1_000)),
            ..Quota::default()
        };
        w.ok(namespace("team", quota));
        let bulk = w.submit(1, in_namespace("team", array(10_000)));
        round(&mut w, &v);
        let mut spec = in_namespace("team", array(1));
        (spec.priority, spec.resources) = (priority, cores(cpu, 256));
        if w.run(submission(2, spec)).is_err() {
            assert_eq!(gets, 0);
            continue;
        }
        round(&mut w, &v);
        finish_one_per_slot(&mut w, 2, &success());
        round(&mut w, &v);
        assert_eq!(slot_count(&w, job_id(2)), gets, "{priority} {cpu}");
        assert!(gets > 0 || slot_count(&w, bulk) == 2);
    }
}

#[test]
fn within_a_quota_a_wide_job_gets_its_turn_and_those_behind_it_are_told() {
    let mut w = World::new(2, 2);
    let v = views(2, 16);
    let quota = Quota {
        cpu: Some(MilliCpu(4_000)),
        ..Quota::default()
    };
    w.ok(namespace("team", quota));
    let of = |count, cpu| {
        let mut spec = in_namespace("team", array(count));
        (spec.name, spec.resources) = (name(&format!("cpu{cpu}")), cores(cpu, 64));
        spec
    };
    let why = |w: &World, id| explain_job(&w.state, &v, &Config::default(), w.job(id)).sentence;
    let bulk = w.submit(1, of(10_000, 1_500));
    round(&mut w, &v);
    let huge = w.submit(2, of(1, 4_000));
    assert!(
        why(&w, huge).contains("has only 2 cpu"),
        "{}",
        why(&w, huge)
    );
    let (wide, small) = (w.submit(3, of(1, 2_000)), w.submit(4, of(1, 500)));
    round(&mut w, &v);
    assert!(
        why(&w, small).contains("reserved for job cpu2000"),
        "{}",
        why(&w, small)
    );
    for n in [0, 1, 0, 1] {
        finish_one_per_slot_on(&mut w, n, &success());
        round(&mut w, &v);
    }
    assert_eq!(
        [wide, small].map(|id| w.job_state(id)),
        [JobState::Completed; 2]
    );
    assert_eq!(slot_count(&w, bulk), 2);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, ..ProptestConfig::default() })]

    /// Whatever is kept for whom, a quota is never left to nobody.
    #[test]
    fn within_a_quota_all_jobs_end(wishes in prop::collection::vec(job_params(), 1..10), halves in 4u32..10) {
        let mut w = World::new(2, 2);
        let v = views(2, 2);
        w.ok(namespace("team", Quota { cpu: Some(MilliCpu(halves * 500)), ..Quota::default() }));
        for (n, (count, halves, priority, concurrency, _)) in (1u64..).zip(&wishes) {
            let mut spec = in_namespace("team", array(*count));
            (spec.resources, spec.priority, spec.concurrency) = (cores(halves * 500, 128), *priority, *concurrency);
            w.submit(n, spec);
            round(&mut w, &v);
        }
        for n in 0..2_000 {
            round(&mut w, &v);
            if w.state.nodes().all(|node| node.tasks() == 0) {
                break;
            }
            finish_one_per_slot_on(&mut w, n % 2, &success());
        }
        prop_assert!(w.state.jobs().all(|job| job.record().state == JobState::Completed));
    }
}

/// Node 0 has one long task and room beside it, and node 1 is full of short ones.
fn long_and_short() -> (World, Views) {
    let mut w = World::new(2, 2);
    let long = w.submit(1, array(1));
    w.place(long, 0, [0]);
    w.start(long, 0, 0);
    let short = w.submit(2, array(10_000));
    w.place(short, 1, 0..4);
    let mut spec = array(1);
    spec.resources = cores(2_000, 256);
    w.submit(3, spec);
    (w, views(2, 16))
}

#[test]
fn a_claim_moves_to_the_node_whose_tasks_are_short() {
    let (mut w, v) = long_and_short();
    for _ in 0..6 {
        round(&mut w, &v);
        w.advance(1_000);
        finish_one_per_slot_on(&mut w, 1, &success());
    }
    assert_eq!(w.job_state(job_id(3)), JobState::Completed);
}

#[test]
fn explain_names_a_claim_to_both_sides() {
    let mut w = World::new(1, 2);
    let v = views(1, 16);
    w.submit(1, array(3));
    round(&mut w, &v);
    let mut spec = array(1);
    (spec.name, spec.resources) = (name("whole"), cores(2_000, 256));
    let whole = w.submit(2, spec);
    let younger = w.submit(3, array(1));
    round(&mut w, &v);
    let why = |id| explain_job(&w.state, &v, &Config::default(), w.job(id)).sentence;
    assert!(
        why(younger).contains("is reserved for job whole"),
        "{}",
        why(younger)
    );
    assert!(
        why(whole).contains("reserved for this job"),
        "{}",
        why(whole)
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, ..ProptestConfig::default() })]

    /// When nothing more is placed, room that a waiting task fits into is kept for a job that wants more than is free there.
    #[test]
    fn nobody_waits_beside_room(
        wishes in prop::collection::vec((job_params(), any::<bool>()), 1..10), nodes in 1u32..5, ends in 0u32..6,
    ) {
        let mut w = one_special(nodes);
        let v = views(nodes, 2);
        for (n, ((count, halves, priority, concurrency, _), special)) in (1u64..).zip(&wishes) {
            let mut spec = if *special { plain(*count) } else { array(*count) };
            spec.resources = cores(halves * 500, 128);
            spec.priority = *priority;
            spec.concurrency = *concurrency;
            w.submit(n, spec);
        }
        for _ in 0..=ends {
            for _ in 0..100 {
                if round(&mut w, &v).1.is_empty() {
                    break;
                }
            }
            let waits = |job: &&Job| job.slots_left() > 0;
            for node in w.state.nodes() {
                let runs = |job: &Job| infeasible_reason(node.record(), job.spec()).is_none();
                let fits = |job: &Job| runs(job) && job.spec().resources.fits(&node.free());
                let claims = |job: &Job| {
                    runs(job) && !fits(job) && job.spec().resources.fits(&node.record().capacity)
                };
                let beside = w.state.queue().filter(waits).find(|job| fits(job));
                let claimed = w.state.queue().filter(waits).any(claims);
                prop_assert!(beside.is_none() || claimed, "{:?} beside {:?}", beside.map(Job::id), node.free());
            }
            finish_one_per_slot(&mut w, nodes, &success());
        }
    }
}

/// Some rounds in which tasks end, and one more.
fn settle(w: &mut World, v: &Views) {
    for _ in 0..6 {
        round(w, v);
        finish_one_per_slot(w, 2, &success());
    }
    round(w, v);
}

#[test]
fn a_priority_counts_within_a_quota() {
    let (mut w, v) = (World::new(2, 4), views(2, 16));
    w.ok(namespace(
        "team",
        Quota {
            cpu: Some(MilliCpu(2_000)),
            ..Quota::default()
        },
    ));
    let mut urgent = in_namespace("team", array(10_000));
    urgent.priority = 9;
    let urgent = w.submit(1, urgent);
    w.place(urgent, 0, [0]);
    let bulk = w.submit(2, in_namespace("team", array(10_000)));
    w.place(bulk, 1, 0..3);
    settle(&mut w, &v);
    assert_eq!((slot_count(&w, urgent), slot_count(&w, bulk)), (4, 0));
}

#[test]
fn a_throttled_urgent_job_leaves_the_rest_of_the_share_to_its_team() {
    let (mut w, v) = (World::new(2, 2), views(2, 16));
    w.ok(namespace("team", Quota::default()));
    let mut urgent = in_namespace("team", array(10_000));
    (urgent.priority, urgent.concurrency) = (1, Some(1));
    let urgent = w.submit(1, urgent);
    round(&mut w, &v);
    let bulk = w.submit(2, in_namespace("team", array(10_000)));
    let other = w.submit(3, array(10_000));
    settle(&mut w, &v);
    assert_eq!(
        [urgent, bulk, other].map(|job| slot_count(&w, job)),
        [1, 3, 4]
    );
}

#[test]
fn processors_are_used_beside_a_claim_to_memory() {
    let (mut w, v) = (World::new(1, 2), views(1, 16));
    let mut large = array(1);
    large.resources.memory = Bytes(registration(0, 2).capacity.memory.0 / 3 * 2);
    w.submit(1, large.clone());
    round(&mut w, &v);
    let (waits, small) = (w.submit(2, large), w.submit(3, array(1)));
    round(&mut w, &v);
    assert_eq!((slot_count(&w, waits), slot_count(&w, small)), (0, 1));
}

#[test]
fn an_array_has_turns_while_single_jobs_keep_coming() {
    let (mut w, v) = (World::new(1, 1), views(1, 0));
    let old = w.submit(1, array(4));
    for n in 1..=12 {
        round(&mut w, &v);
        w.submit(2 * n, array(1));
        w.submit(2 * n + 1, array(1));
        finish_one_per_slot(&mut w, 1, &success());
    }
    assert_eq!(w.job_state(old), JobState::Completed);
}

#[test]
fn an_urgent_task_takes_the_first_place_on_whichever_node() {
    for node in [0, 1] {
        let (mut w, v) = (World::new(2, 2), views(2, 16));
        w.submit(1, array(10_000));
        round(&mut w, &v);
        let urgent = w.submit(
            2,
            prism_spec::JobSpec {
                priority: 1,
                ..array(1)
            },
        );
        round(&mut w, &v);
        finish_one_per_slot_on(&mut w, node, &success());
        round(&mut w, &v);
        assert_eq!(slot_count(&w, urgent), 1, "{node}");
    }
}

#[test]
fn the_retry_of_a_slow_failure_goes_to_an_idle_node() {
    let (mut w, v) = (World::new(2, 2), views(2, 0));
    let mut spec = array(1);
    spec.retries = 3;
    w.submit(1, spec);
    let slow = RunReport {
        wall: Millis(60_000),
        ..exit(1)
    };
    let mut last = None;
    for _ in 0..4 {
        let node = round(&mut w, &v).1.placements[0].node;
        assert_ne!(last.replace(node), Some(node));
        finish_one_per_slot(&mut w, 2, &slow);
        w.advance(120_000);
        w.ok(Command::Cluster(ClusterCommand::Tick));
    }
}
