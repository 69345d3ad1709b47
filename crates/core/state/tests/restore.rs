//! Tests restoring a backup into another cluster, and that no old work is reported as running.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_state::*;
use prism_state_kit::*;
use prism_test_kit::assert_contains;
use prism_types::*;
use proptest::prelude::*;

fn origin() -> Origin {
    Origin {
        actor: Actor::Token {
            id: TokenId::new(1, 5),
            name: "admin".into(),
        },
        op: "cluster_restore".into(),
        from: "127.0.0.1:4711".into(),
        request_id: "r-1".into(),
    }
}

fn token(n: u128) -> Command {
    Command::Access(AccessCommand::CreateToken {
        id: TokenId::new(1, n),
        name: format!("t{n}"),
        role: Role::Admin,
        scope: Box::default(),
        by: None,
        hash: [u8::try_from(n).unwrap(); 32],
        expires: None,
        rights: prism_types::Rights::NONE,
    })
}

/// A cluster with work of every kind.
fn old() -> World {
    let mut w = World::new(3, 8);
    w.ok(ClusterCommand::Init {
        cluster: Id::new(1, 1),
    });
    w.ok(token(7));
    w.ok(namespace(
        "team",
        Quota {
            sandboxes: Some(9),
            ..Quota::default()
        },
    ));
    let audited = Proposal {
        command: submission(1, array(6)),
        key: Some(IdempotencyKey {
            key: "t/again".into(),
            request_digest: [3; 32],
        }),
        origin: Some(Origin {
            op: "job_submit".into(),
            ..origin()
        }),
    };
    w.propose(&audited).unwrap();
    let job = job_id(1);
    w.place(job, 0, [0, 1]);
    w.place(job, 2, [2]);
    w.start(job, 0, 0);
    w.start(job, 0, 1);
    w.finish_with(job, 0, 0, "{\"x\":1}");
    for (n, label) in [(1, Some("box")), (2, None)] {
        w.ok(InstanceCommand::CreateSandbox {
            id: sandbox_id(n),
            spec: Arc::new(sandbox_spec(label)),
        });
    }
    w.ok(JobCommand::Assign(Plan {
        placements: Vec::new(),
        instances: vec![(sandbox_id(1), node_id(1))],
        ..Plan::default()
    }));
    w
}

/// A newly initialised cluster.
fn empty_cluster() -> World {
    let mut w = World {
        now: TimeMs(5_000_000),
        ..World::default()
    };
    w.ok(ClusterCommand::Init {
        cluster: Id::new(2, 2),
    });
    w.ok(ClusterCommand::RegisterNode(Box::new(Registration {
        id: node_id(40),
        name: name("fresh"),
        ..registration(40, 8)
    })));
    w.ok(token(1));
    w
}

/// Keys and values as they are stored.
type StoreEntries = BTreeMap<Vec<u8>, Vec<u8>>;

/// Splits a backup of `w` into its state, its events, and its results and blobs.
fn backup(w: &World) -> (State, StoreEntries, StoreEntries) {
    let is_backed_up = |key: &[u8]| {
        let mut all = BACKUP_PREFIXES.iter();
        all.any(|p| key.starts_with(p.as_bytes()))
    };
    let all = w.store.iter().filter(|(key, _)| is_backed_up(key));
    let all = all.map(|(k, v)| (k.clone(), v.clone()));
    let (events, rest): (BTreeMap<_, _>, BTreeMap<_, _>) =
        all.partition(|(key, _)| key.starts_with(b"events/"));
    let payload = |key: &[u8]| key.starts_with(b"results/") || key.starts_with(b"blobs/");
    let (payload, state): (BTreeMap<_, _>, BTreeMap<_, _>) =
        rest.into_iter().partition(|(key, _)| payload(key));
    (State::load(state).unwrap(), events, payload)
}

/// Restores `old` into `target` and reloads the result from the store.
pub fn restored(old: &World, target: &World) -> (World, RestoredRecords) {
    let (state, events, payload) = backup(old);
    let source = BackupSource {
        cluster: "old".into(),
        revision: 9,
    };
    let now = target.now.max(old.now);
    let records = restore(
        state,
        events,
        &target.state,
        &source,
        Some(&origin()),
        now,
        None,
    )
    .unwrap();
    let mut w = World {
        store: target.store.clone(),
        now,
        ..World::default()
    };
    w.store.extend(payload);
    for (key, _) in &records.first {
        let early = RESTORED_FIRST.iter().any(|p| key.starts_with(p.as_bytes()));
        assert!(early, "{}", String::from_utf8_lossy(key));
    }
    for (key, value) in records.first.iter().chain(&records.last) {
        match value {
            Some(value) => w.store.insert(key.clone(), value.clone()),
            None => w.store.remove(key),
        };
    }
    w.state = w.reloaded();
    w.check();
    (w, records)
}

#[test]
fn a_restored_user_has_no_access_until_they_log_in_again() {
    let (old, user) = crate::users::logged_in();
    let mut target = empty_cluster();
    target.ok(ClusterCommand::UpgradeFormat);
    let (mut w, _) = restored(&old, &target);
    assert_eq!(w.state.user(user.id), Some(&user));
    assert!(w.state.tokens().all(|token| token.user.is_none()));
    w.ok(UserCommand::LogIn(
        user.clone(),
        TokenId::new(1, 9),
        [9; 32],
    ));
    assert_eq!(w.state.principal(TokenId::new(1, 9)), user.principal());
}

#[test]
fn a_workload_is_restored_with_its_instances_lost() {
    let mut old = World::for_workloads();
    old.ok(apply_workload(1, 1, process_spec("server")));
    let id = old.add_instance(1, 0);
    old.run_instance(id);
    let (w, _) = restored(&old, &empty_cluster());
    assert!(w.state.workloads().eq(old.state.workloads()));
    assert_eq!(w.instance(id).reason, Some(Reason::Lost));
}

#[test]
fn a_restore_marks_the_data_on_the_old_nodes_as_lost() {
    let mut old = World::for_workloads();
    let mut spec = process_spec("database");
    spec.attached.paths.push(prism_spec::VolumeSpec {
        path: "/srv/data".into(),
        at: "/data".into(),
        read_only: false,
    });
    let mut node = registration(0, 2);
    node.offers.kinds.insert("process".into());
    node.allow_unsandboxed = true;
    old.ok(ClusterCommand::RegisterNode(Box::new(node)));
    old.ok(apply_workload(1, 1, spec));
    let id = old.add_instance(1, 0);
    old.run_instance(id);
    let waiting = old.add_instance(1, 0);
    let (w, _) = restored(&old, &empty_cluster());
    assert!(w.state.workloads().all(|it| it.data_nodes.is_empty()));
    assert!(w.state.workloads().all(|it| it.lost_slots.len() == 1));
    assert_eq!(w.instance(waiting).reason, Some(Reason::Lost));
}

#[test]
fn a_restore_keeps_the_newer_data_format() {
    for upgraded in 0..2 {
        let mut worlds = [old(), empty_cluster()];
        worlds[upgraded].ok(ClusterCommand::UpgradeFormat);
        let (w, _) = restored(&worlds[0], &worlds[1]);
        assert_eq!(w.state.data_format(), DataFormat::CURRENT);
        let audit = w.audit_check();
        assert_eq!((audit.events, audit.broken), (2, None));
    }
}

#[test]
fn finished_tasks_are_restored_and_running_tasks_are_retried() {
    let (old, target) = (old(), empty_cluster());
    let (mut w, records) = restored(&old, &target);
    assert_eq!((records.jobs, records.retried, records.ended), (1, 2, 1));
    let job = job_id(1);
    assert_eq!(w.task(job, 0).state, TaskState::Completed);
    assert_eq!(w.results(job).len(), 1);
    for index in [1, 2] {
        let task = w.task(job, index);
        assert_eq!(task.state, TaskState::Retrying, "{index}");
        assert_eq!(task.attempt, old.task(job, index).attempt);
    }
    assert_eq!(w.task(job, 3).state, TaskState::Queued);
    let lost = w.state.sandbox(sandbox_id(1)).unwrap();
    assert_eq!(lost.state, InstanceState::Failed);
    assert_contains!(lost.message, "it was running on node n1 of cluster old");
    let pending = w.state.sandbox(sandbox_id(2)).unwrap();
    assert_eq!(pending.state, InstanceState::Pending);
    assert_eq!(
        w.state.namespace(&name("team")).unwrap().quota.sandboxes,
        Some(9)
    );
    assert!(
        w.state.key("t/again").is_some(),
        "the same request is the same job"
    );
    // The attempts that follow have greater numbers, and they run on the new cluster's node.
    w.advance(1);
    w.place(job, 40, [1, 2]);
    for index in [1, 2] {
        assert!(w.task(job, index).attempt > old.task(job, index).attempt);
        w.start(job, 40, index);
        w.finish(job, 40, index, success());
    }
    assert_eq!(w.results(job).len(), 3);
    w.check();
}

#[test]
fn a_restore_keeps_the_targets_identity_tokens_and_nodes() {
    let (old, target) = (old(), empty_cluster());
    let (w, _) = restored(&old, &target);
    assert_eq!(w.state.cluster(), target.state.cluster());
    let tokens: Vec<String> = w.state.tokens().map(|t| t.name.clone()).collect();
    assert_eq!(tokens, ["t1"]);
    assert!(w.state.token_by_hash(&[7; 32], w.now).is_none());
    let nodes: Vec<String> = w
        .state
        .nodes()
        .map(|n| n.record().name.to_string())
        .collect();
    assert_eq!(nodes, ["fresh"]);
    // Results refer to nodes by number, so the old cluster's numbers must not be reused.
    let no = w.state.node(node_id(40)).unwrap().record().no;
    assert!(old.state.nodes().all(|n| n.record().no != no));
    assert_eq!(w.state.meta().next_node, no.0 + 1);
}

#[test]
fn the_audit_chain_continues_after_a_restore() {
    let (old, target) = (old(), empty_cluster());
    let (mut w, records) = restored(&old, &target);
    let events = w.events();
    let (before, after) = (old.events(), &events);
    assert_eq!(after[..before.len()], before[..]);
    assert_eq!(after.len(), usize::try_from(records.events).unwrap());
    let kinds: Vec<&str> = after[before.len()..].iter().map(|e| &*e.kind).collect();
    assert!(kinds.contains(&"cluster.restored") && kinds.contains(&"sandbox.failed"));
    assert_eq!(kinds.last(), Some(&"audit.cluster_restore"));
    let check = World::audit_check;
    assert_eq!(check(&w).broken, None);
    assert_eq!(check(&w).events, 2);
    let cancel = Proposal {
        command: Command::Job(JobCommand::Cancel { id: job_id(1) }),
        key: None,
        origin: Some(origin()),
    };
    w.propose(&cancel).unwrap();
    assert_eq!(check(&w).broken, None);
}

#[test]
fn a_non_empty_target_is_rejected_with_a_list_of_its_contents() {
    let source = BackupSource {
        cluster: "old".into(),
        revision: 9,
    };
    let restore_error = |target: &World| {
        let (state, events, _) = backup(&old());
        let why = restore(
            state,
            events,
            &target.state,
            &source,
            None,
            target.now,
            None,
        )
        .unwrap_err();
        assert_eq!(why.reason, Reason::Conflict);
        why.message
    };
    let mut target = empty_cluster();
    target.submit(3, array(1));
    target.submit(4, array(1));
    target.ok(InstanceCommand::CreateSandbox {
        id: sandbox_id(8),
        spec: Arc::new(sandbox_spec(Some("cell"))),
    });
    target.ok(namespace("mine", Quota::default()));
    let why = restore_error(&target);
    assert_contains!(
        why,
        "it has job job and 1 more, sandbox cell, namespace mine"
    );
    let mut target = empty_cluster();
    let member = |n: u32, role| MemberRecord {
        id: node_id(n),
        role,
        name: name(&format!("m{n}")),
        key: [1; 32],
        labels: Labels::new(),
        token: None,
        joined: TimeMs(1),
    };
    target.ok(ClusterCommand::AddFirstServer {
        member: member(40, MemberRole::Server),
        address: "10.0.0.1:4200".to_owned(),
    });
    assert!(is_restorable(&target.state).is_ok(), "itself is a member");
    target
        .state
        .apply(&[Change::Cluster(ClusterChange::Member(member(
            41,
            MemberRole::Worker,
        )))]);
    let why = is_restorable(&target.state).unwrap_err().message;
    assert_contains!(why, "it has member m");
}

#[test]
fn recover_alone_removes_all_other_servers() {
    let mut w = empty_cluster();
    let member = |n: u32| MemberRecord {
        id: node_id(n),
        role: MemberRole::Server,
        name: name(&format!("s{n}")),
        key: [1; 32],
        labels: Labels::new(),
        token: None,
        joined: TimeMs(1),
    };
    let server = |n: u32| ServerRecord {
        id: node_id(n),
        number: u64::from(n),
        address: format!("at:{n}"),
        gone: false,
    };
    for n in 1..=3 {
        w.state.apply(&[
            Change::Cluster(ClusterChange::Member(member(n))),
            Change::Cluster(ClusterChange::Server(server(n))),
        ]);
    }
    let rejection = w.err(ClusterCommand::RecoverAlone { id: node_id(9) });
    assert_eq!(rejection.reason, Reason::NotFound);
    w.ok(ClusterCommand::RecoverAlone { id: node_id(3) });
    let left: Vec<u64> = w.state.servers().map(|s| s.number).collect();
    assert_eq!(left, [3]);
    assert_eq!(
        w.state.removed_servers().count(),
        2,
        "their numbers stay taken"
    );
    assert_eq!(w.state.members().count(), 1);
    let messages: Vec<String> = w.events().into_iter().map(|e| e.message).collect();
    let has_event = |text: &str| messages.iter().any(|s| s.contains(text));
    assert!(has_event("server s1 was removed") && has_event("server s2 was removed"));
    let count = w.events().len();
    w.ok(ClusterCommand::RecoverAlone { id: node_id(3) });
    assert_eq!(w.events().len(), count, "twice is once");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn the_restored_state_is_consistent_after_random_commands(steps in prop::collection::vec((0u8..8, 0u32..12, 0u32..3), 0..60)) {
        let mut w = old();
        let mut jobs = 1;
        for (op, index, node) in steps {
            let job = job_id(u64::from(index) % jobs + 1);
            match op {
                0 => {
                    jobs += 1;
                    w.submit(jobs, array(index + 1));
                }
                1 | 2 => drop(w.run(Command::Job(JobCommand::Assign(Plan {
                    placements: vec![Placement { job, node: node_id(node), slots: 2, tasks: vec![index] }],
                    instances: vec![(sandbox_id(2), node_id(node))],
                    ..Plan::default()
                })))),
                3 if w.state.task(job, index).is_some() => drop(w.start(job, node, index)),
                4 if w.state.task(job, index).is_some() => drop(w.finish(job, node, index, success())),
                5 => drop(w.run(Command::Job(JobCommand::Cancel { id: job }))),
                6 => drop(w.run(Command::Instance(InstanceCommand::DeleteSandbox { id: sandbox_id(u64::from(index % 2) + 1) }))),
                _ => w.advance(500),
            }
        }
        let (restored, _) = restored(&w, &empty_cluster());
        prop_assert_eq!(restored.state.jobs().count(), w.state.jobs().count());
        for job in restored.state.jobs() {
            let counts = job.counts();
            prop_assert_eq!(counts.placed(), 0);
            let before = w.job(job.id()).counts();
            prop_assert!(counts.finished() >= before.finished());
            prop_assert_eq!(counts.total(), before.total());
        }
    }
}

#[test]
fn retention_age_restarts_at_the_restore() {
    let (mut old, mut target) = (World::new(1, 1), empty_cluster());
    let age = Some(Millis::DAY);
    old.ok(ClusterCommand::SetDefaultRetention(Retention {
        age,
        ..Retention::default()
    }));
    let id = old.submit(1, array(1));
    old.ok(JobCommand::Cancel { id });
    target.now = old.now.after(Millis(100 * Millis::DAY.0));
    let (mut w, _) = restored(&old, &target);
    w.expire();
    assert!(w.state.job(id).is_some());
    w.advance(Millis::DAY.0);
    w.expire();
    assert!(w.state.job(id).is_none());
}

#[test]
fn a_restored_task_is_compared_with_its_first_run_from_the_backup() {
    let run_on = |w: &mut World, node, json| {
        assert_eq!(w.place(job_id(1), node, [0]), 1);
        let results = vec![TaskResult {
            digests: Some(OutputDigests::default()),
            ..result(w.task_ref(job_id(1), 0), success(), Some(json))
        }];
        let node = node_id(node);
        w.ok(JobCommand::Finished { node, results });
    };
    let (mut old, mut target) = (World::new(1, 1), empty_cluster());
    old.ok(ClusterCommand::UpgradeFormat);
    target.ok(ClusterCommand::UpgradeFormat);
    let mut spec = array(1);
    spec.attached.verify = true;
    let job = old.submit(1, spec);
    run_on(&mut old, 0, r#"{"x":1}"#);
    let (mut w, _) = restored(&old, &target);
    run_on(&mut w, 40, r#"{"x":2}"#);
    assert_eq!(w.task(job, 0).reason, Some(Reason::VerificationFailed));
}

#[test]
fn the_volumes_of_an_older_backup_are_lost_after_a_restore() {
    let (mut old, mut target) = (World::new(0, 0), empty_cluster());
    old.ok(crate::volumes::report(0, &["default.db"]));
    target.ok(ClusterCommand::UpgradeFormat);
    let (w, _) = restored(&old, &target);
    assert!(w.state.volume("default.db").unwrap().is_lost());
}

#[test]
fn usage_is_restored() {
    let mut source = old();
    source.ok(ClusterCommand::UpgradeFormat);
    source.finish(job_id(1), 0, 1, success());
    let (w, _) = restored(&source, &empty_cluster());
    assert_eq!(w.state.usage_rows().count(), 1);
    assert!(w.state.usage_rows().eq(source.state.usage_rows()));
}
