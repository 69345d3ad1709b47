//! Tests inputs that name other jobs.

use prism_spec::{InputPart, JobInput, JobSpec};
use prism_state::{
    AccessCommand, Actor, ClusterCommand, JobCommand, Origin, Proposal, Role, infeasible_reason,
};
use prism_state_kit::{
    World, array, exit, in_namespace, name, namespace, registration, submission, success, sweep,
};
use prism_types::{JobId, JobState, NodeState, Noun, Reason, Rights, Scope, TokenId, Verb};

fn world() -> World {
    let mut w = World::for_workloads();
    let mut node = registration(0, 4);
    node.facts.data_format = 5;
    w.ok(ClusterCommand::RegisterNode(Box::new(node)));
    w
}

/// The spec, which is named `job`, with outputs and without retries.
fn producer(mut spec: JobSpec) -> JobSpec {
    spec.project.outputs.paths.push("out".into());
    spec.retries = 0;
    spec
}

fn reader(source: &str, part: InputPart) -> JobSpec {
    let mut spec = array(1);
    (spec.name, spec.retries) = (name("reader"), 0);
    spec.attached.job_inputs.push(JobInput {
        source: source.to_owned(),
        part,
        at: "/work/in".to_owned(),
    });
    spec
}

/// A sweep that completed with beam 0, and whose beam 1 can still be retried.
fn finished_early(w: &mut World) -> JobId {
    let id = w.submit(1, producer(sweep(2, false, false)));
    w.place(id, 0, [0]);
    w.finish_with(id, 0, 0, r#"{"acc": 1}"#);
    w.ok(JobCommand::FinishSweep { id });
    assert_eq!(w.job_state(id), JobState::Completed);
    id
}

fn trial(w: &World, id: JobId) -> Option<u32> {
    w.job(id).record().resolved.inputs[0].trial()
}

#[test]
fn a_job_waits_for_the_producer_that_had_the_name_at_submission() {
    let mut w = world();
    let first = w.submit(1, producer(array(1)));
    let id = w.submit(2, reader("job", InputPart::Job));
    w.submit(3, producer(array(1)));
    assert_eq!(w.place(id, 0, [0]), 0);
    w.state = w.reloaded();
    w.place(first, 0, [0]);
    w.finish(first, 0, 0, success());
    let input = w.job(id).record().resolved.inputs[0];
    assert_eq!(input.job, first);
    assert!(input.version.is_some() && !input.is_outdated(w.job(first)));
    assert_eq!(w.place(id, 0, [0]), 1);
    w.check();
}

#[test]
fn the_best_beam_and_its_values_are_fixed_when_the_job_is_unblocked() {
    let mut w = world();
    let tune = w.submit(1, producer(sweep(2, false, false)));
    let mut spec = reader(&tune.to_string(), InputPart::Best);
    spec.env.insert("X".into(), "{job.best.x}".into());
    w.place(tune, 0, 0..2);
    w.finish_with(tune, 0, 0, r#"{"acc": 1}"#);
    let early = w.submit(2, spec.clone());
    assert_eq!(trial(&w, early), None);
    w.finish_with(tune, 0, 1, r#"{"acc": 2}"#);
    w.cool_all();
    let late = w.submit(3, spec);
    for id in [early, late] {
        assert_eq!(trial(&w, id), Some(1));
        assert_eq!(w.job(id).spec().env["X"], "2");
    }
    w.check();
}

#[test]
fn a_sweep_without_a_best_beam_cancels_its_reader() {
    let mut w = world();
    let tune = w.submit(1, producer(sweep(1, false, false)));
    let id = w.submit(2, reader("job", InputPart::Best));
    w.place(tune, 0, [0]);
    w.finish(tune, 0, 0, success());
    assert_eq!(w.job(id).record().cancel, Some(Reason::DependencyFailed));
    let late = submission(3, reader("job", InputPart::Best));
    assert_eq!(w.err(late).reason, Reason::DependencyFailed);
    w.check();
}

#[test]
fn only_a_best_beam_can_be_read_from_a_partially_completed_sweep() {
    for (part, starts) in [(InputPart::Best, 1), (InputPart::Sweep, 0)] {
        let mut w = world();
        let tune = w.submit(1, producer(sweep(2, false, false)));
        let mut spec = reader("job", part);
        spec.after.push("some:job".into());
        let id = w.submit(2, spec);
        w.place(tune, 0, 0..2);
        w.finish(tune, 0, 0, exit(1));
        w.finish_with(tune, 0, 1, r#"{"acc": 1}"#);
        assert_eq!(w.place(id, 0, [0]), starts);
    }
}

#[test]
fn a_producer_that_cannot_provide_the_input_is_refused() {
    let mut no_objective = producer(sweep(1, false, false));
    if let prism_spec::Work::Sweep(work) = &mut no_objective.work {
        work.objective = None;
    }
    let elsewhere = in_namespace("lab", producer(array(1)));
    for (spec, part, reason) in [
        (array(1), InputPart::Job, Reason::Invalid),
        (producer(array(1)), InputPart::Best, Reason::Invalid),
        (no_objective, InputPart::Best, Reason::Invalid),
        (elsewhere, InputPart::Job, Reason::NotFound),
    ] {
        let mut w = world();
        w.ok(namespace("lab", prism_state::Quota::default()));
        let id = w.submit(1, spec);
        for source in ["job".to_owned(), id.to_string()] {
            assert_eq!(w.err(submission(2, reader(&source, part))).reason, reason);
        }
    }
}

#[test]
fn outputs_stay_unchanged_while_an_active_job_reads_them() {
    let mut w = world();
    let tune = finished_early(&mut w);
    let id = w.submit(2, reader("job", InputPart::Sweep));
    for command in [
        JobCommand::Remove { id: tune },
        JobCommand::Retry { id: tune },
    ] {
        let why = w.err(command);
        assert!(why.message.contains(&id.to_string()), "{why}");
    }
    w.ok(JobCommand::Cancel { id });
    w.ok(JobCommand::Retry { id: tune });
    assert_eq!(
        w.err(JobCommand::Retry { id }).reason,
        Reason::DependencyFailed
    );
    w.check();
}

#[test]
fn a_reader_keeps_its_beam_when_the_sweep_finds_a_better_one() {
    let mut w = world();
    let tune = finished_early(&mut w);
    let id = w.submit(2, reader("job", InputPart::Best));
    w.ok(JobCommand::Retry { id: tune });
    w.place(tune, 0, [1]);
    w.finish_with(tune, 0, 1, r#"{"acc": 2}"#);
    w.ok(JobCommand::Cancel { id });
    w.ok(JobCommand::Retry { id });
    assert_eq!(trial(&w, id), Some(0));
    w.check();
}

#[test]
fn a_job_cannot_be_retried_after_its_producer_was_removed() {
    let mut w = world();
    let tune = finished_early(&mut w);
    let id = w.submit(2, reader("job", InputPart::Best));
    w.ok(JobCommand::Cancel { id });
    w.ok(JobCommand::Remove { id: tune });
    assert_eq!(
        w.err(JobCommand::Retry { id }).reason,
        Reason::DependencyFailed
    );
}

#[test]
fn an_input_on_an_offline_node_is_reported() {
    let mut w = world();
    finished_early(&mut w);
    let id = w.submit(2, reader("job", InputPart::Best));
    assert!(w.state.inputs_on_lost_nodes(w.job(id)).is_empty());
    w.set_node_state(0, NodeState::Offline);
    assert_eq!(w.state.inputs_on_lost_nodes(w.job(id)).len(), 1);
}

#[test]
fn older_clusters_and_nodes_get_no_job_inputs() {
    let spec = reader("job", InputPart::Job);
    let mut old = World::new(1, 4);
    old.submit(1, producer(array(1)));
    let refusal = old.err(submission(2, spec.clone()));
    assert_eq!(refusal.reason, Reason::WrongState);
    let mut w = world();
    let mut node = registration(0, 4);
    node.facts.data_format = 4;
    w.ok(ClusterCommand::RegisterNode(Box::new(node)));
    let node = w.state.nodes().next().unwrap().record();
    assert!(infeasible_reason(node, &spec).is_some());
}

#[test]
fn reading_outputs_needs_the_scope_that_downloads_them() {
    for (noun, verbs, refusal) in [
        (Noun::Jobs, [Verb::Create, Verb::Read], None),
        (
            Noun::Jobs,
            [Verb::Create, Verb::Change],
            Some(Reason::Forbidden),
        ),
        (
            Noun::Sweeps,
            [Verb::Create, Verb::Read],
            Some(Reason::Forbidden),
        ),
    ] {
        let (mut w, id) = (world(), TokenId::new(1, 1));
        finished_early(&mut w);
        w.ok(AccessCommand::CreateToken {
            id,
            name: "ci".into(),
            role: Role::Submitter,
            scope: Box::new(Scope {
                namespaces: None,
                nouns: Some([noun].into()),
                verbs: Some(verbs.into()),
            }),
            by: None,
            hash: [1; 32],
            expires: None,
            rights: Rights::NONE,
        });
        let result = w.propose(&Proposal {
            command: submission(2, reader("job", InputPart::Best)),
            key: None,
            origin: Some(Origin {
                actor: Actor::Token {
                    id,
                    name: "ci".into(),
                },
                op: "job_submit".into(),
                from: "127.0.0.1:1".into(),
                request_id: "r".into(),
            }),
        });
        assert_eq!(result.err().map(|why| why.reason), refusal);
    }
}
