//! Tests that placement keeps GPUs usable, and that work gets the kind of GPU that it asks for.

use prism_scheduler::{Config, NodeFit, explain_job, plan};
use prism_spec::{Constraint, JobSpec, ProcessSpec};
use prism_state::{ClusterCommand, Registration};
use prism_state_kit::*;
use prism_test_kit::assert_contains;
use prism_types::{Bytes, GpuDevice, JobId, JobState, MilliGpu};
use proptest::prelude::*;

use crate::rounds::*;
use crate::workloads::*;

const FOUR: &[&str] = &["A100"; 4];
const MIXED: &[&str] = &["A100", "A100", "T4", "T4"];

/// A node with room for eight tasks, and these GPUs.
fn node(n: u32, models: &[&str]) -> Box<Registration> {
    let mut node = registration(n, 4);
    node.facts.data_format = 5;
    node.offers.kinds.insert(ProcessSpec::KIND.to_owned());
    node.offers.gpus = MilliGpu(1_000 * models.len() as u32);
    let device = |model: &&str| GpuDevice {
        model: Some((*model).to_owned()),
        memory: Some(Bytes(if *model == "T4" { 15 << 30 } else { 80 << 30 })),
        ..GpuDevice::default()
    };
    node.offers.gpu_devices = models.iter().map(device).collect();
    Box::new(node)
}

fn cluster(nodes: &[&[&str]]) -> (World, Views) {
    let (mut w, _) = cluster_of(0);
    for (n, models) in (0..).zip(nodes) {
        w.ok(ClusterCommand::RegisterNode(node(n, models)));
    }
    (w, views(nodes.len() as u32, 8))
}

/// Tasks with this many GPUs each, of any model if `model` is empty.
fn on_gpus(tasks: u32, gpus: u32, model: &str) -> JobSpec {
    let mut spec = array(tasks);
    spec.resources.gpu = MilliGpu(1_000 * gpus);
    if !model.is_empty() {
        spec.attached.placement.constraints.push(Constraint {
            key: Constraint::GPU_MODEL.into(),
            values: vec![model.into()],
            negated: false,
        });
    }
    spec
}

fn slots(w: &World, job: JobId) -> Vec<u32> {
    let nodes = w.state.nodes();
    nodes
        .map(|it| w.job(job).slots_on(it.record().no))
        .collect()
}

fn why(w: &World, v: &Views, job: JobId) -> String {
    explain_job(&w.state, v, &Config::default(), w.job(job)).sentence
}

#[test]
fn cpu_tasks_use_a_gpu_node_only_when_the_others_are_full() {
    for (tasks, expected) in [(8, [0, 8]), (11, [3, 8])] {
        let (mut w, mut v) = cluster(&[FOUR, &[]]);
        v.get_mut(&node_id(1)).unwrap().load = 1.0;
        let job = w.submit(1, array(tasks));
        round(&mut w, &v);
        assert_eq!(slots(&w, job), expected);
    }
}

#[test]
fn only_the_spread_of_replicas_outranks_free_gpus() {
    for (replicas, expected) in [(1, [0, 1]), (6, [1, 5])] {
        let (mut w, v) = cluster(&[FOUR, &[]]);
        deploy(&mut w, service(1, replicas, |_| {}));
        round(&mut w, &v);
        assert_eq!(layout(&w, 1), expected);
    }
}

#[test]
fn sampling_finds_the_only_node_without_gpus() {
    let config = Config {
        sample: 4,
        instance_sample: 4,
        ..Config::default()
    };
    for spared in [0, 17, 39] {
        let mut nodes = [FOUR; 40];
        nodes[spared] = &[];
        let (mut w, v) = cluster(&nodes);
        let expected = node_id(spared as u32);
        w.submit(1, array(1));
        assert_eq!(plan(&w.state, &v, &config).placements[0].node, expected);
        deploy(&mut w, service(1, 1, |_| {}));
        assert_eq!(plan(&w.state, &v, &config).instances[0].1, expected);
    }
}

#[test]
fn small_gpu_jobs_leave_a_node_for_a_large_one() {
    let (mut w, mut v) = cluster(&[FOUR, FOUR]);
    for n in 1..=4 {
        w.submit(n, on_gpus(1, 1, ""));
        round(&mut w, &v);
        // The load of the used node would otherwise send the next job to the idle one.
        for node in w.state.nodes().filter(|node| node.tasks() > 0) {
            v.get_mut(&node.record().id).unwrap().load = 1.0;
        }
    }
    let large = w.submit(5, on_gpus(1, 4, ""));
    round(&mut w, &v);
    assert_eq!(slot_count(&w, large), 1);
}

#[test]
fn explain_names_the_gpu_terms() {
    let (mut w, v) = cluster(&[FOUR, &[]]);
    let jobs = [w.submit(1, array(1)), w.submit(2, on_gpus(1, 1, ""))];
    let terms = |job: JobId, node: usize| -> Vec<&str> {
        let found = explain_job(&w.state, &v, &Config::default(), w.job(job));
        match &found.nodes[node].verdict {
            NodeFit::Fits(score) => score.terms().map(|(name, _)| name).collect(),
            NodeFit::Rejected(why) => panic!("{why}"),
        }
    };
    assert_eq!(terms(jobs[0], 0), ["pack", "strand"]);
    assert_eq!(terms(jobs[0], 1), ["pack"]);
    assert_eq!(terms(jobs[1], 0), ["pack", "fragment"]);
}

#[test]
fn explain_lists_the_gpus_that_do_not_match() {
    let (mut w, v) = cluster(&[MIXED, &["T4"], &[]]);
    let job = w.submit(1, on_gpus(1, 3, "A100"));
    assert!(plan_is_empty(&w, &v));
    let why = why(&w, &v, job);
    assert_contains!(why, "n0 has only 2 of 3 GPUs with node.gpu.model=A100");
    assert_contains!(why, "1 x T4 15Gi");
    assert_contains!(why, "n2 has no GPU");
}

#[test]
fn each_kind_of_a_mixed_node_is_counted_separately() {
    let (mut w, v) = cluster(&[MIXED]);
    let first = w.submit(1, on_gpus(9, 1, "A100"));
    round(&mut w, &v);
    let second = w.submit(2, on_gpus(1, 1, "A100"));
    let other = w.submit(3, on_gpus(9, 1, "T4"));
    round(&mut w, &v);
    let counts = [first, second, other].map(|job| slot_count(&w, job));
    assert_eq!(counts, [2, 0, 2]);
    assert_contains!(why(&w, &v, second), "0 gpu free");
}

#[test]
fn a_gpu_that_unconstrained_work_took_is_not_offered() {
    let (mut w, v) = cluster(&[&["A100", "T4"]]);
    w.submit(1, on_gpus(1, 1, ""));
    round(&mut w, &v);
    let mut report = node(0, &["A100", "T4"]);
    report.offers.gpu_devices[0].held = MilliGpu::ONE;
    w.ok(ClusterCommand::RegisterNode(report));
    let job = w.submit(2, on_gpus(1, 1, "A100"));
    round(&mut w, &v);
    assert_eq!(slot_count(&w, job), 0);
    assert_contains!(why(&w, &v, job), "0 of its 1 gpu with node.gpu.model=A100");
}

#[test]
fn preemption_stops_only_tasks_on_the_wanted_kind() {
    let (mut w, v) = cluster(&[&["A100", "T4"]]);
    let holder = w.submit(1, on_gpus(1, 1, "A100"));
    w.submit(2, on_gpus(1, 1, "T4"));
    round(&mut w, &v);
    let mut urgent = on_gpus(1, 1, "A100");
    (urgent.priority, urgent.attached.placement.preempt) = (10, true);
    w.submit(3, urgent);
    let victims = plan(&w.state, &v, &Config::default()).preemptions;
    assert_eq!(Vec::from_iter(victims.iter().map(|it| it.job)), [holder]);
}

proptest! {
    #[test]
    fn all_jobs_complete_and_no_kind_is_overbooked(
        jobs in prop::collection::vec((1u32..8, 0u32..3, 0usize..3), 1..10),
    ) {
        const MODELS: [&str; 3] = ["", "A100", "T4"];
        let (mut w, v) = cluster(&[MIXED, FOUR, &[]]);
        for (n, (tasks, gpus, model)) in (1u64..).zip(&jobs) {
            w.submit(n, on_gpus(*tasks, *gpus, MODELS[*model]));
        }
        for step in 0..300 {
            round(&mut w, &v);
            for kind in 1..MODELS.len() {
                let of_kind = (1u64..).zip(&jobs).filter(|(_, job)| job.2 == kind);
                let used: u32 = of_kind.map(|(n, job)| slots(&w, job_id(n))[0] * job.1).sum();
                prop_assert!(used <= 2);
            }
            if w.state.nodes().all(|node| node.tasks() == 0) {
                break;
            }
            finish_one_per_slot_on(&mut w, step % 3, &success());
        }
        prop_assert!(w.state.jobs().all(|job| job.record().state == JobState::Completed));
    }
}
