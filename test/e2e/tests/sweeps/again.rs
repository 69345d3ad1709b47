//! Tests that repeated sweeps reuse and build on earlier results.

use prism_e2e::{Server, TestEnv, until};
use prism_test_kit::{assert_contains, long};
use serde_json::json;

use super::{SWEEP_TIMEOUT, beam_fields, beams, run, write_sweep};

#[test]
#[long]
fn an_extended_file_runs_only_new_and_failed_beams() {
    let (local, server) = (TestEnv::new(), Server::start());
    for env in [&local, &server.place] {
        let script = "[ $X$PRISM_TASK_ATTEMPT != 21 ] && say acc $X";
        let file = |values: &str| {
            write_sweep(
                env,
                script,
                &format!("space: {{x: {values}}}\naggregate: {{script: sum.sh}}"),
            )
        };
        env.write("sum.sh", "echo no such column >&2; exit 1");
        let output = env.ctl(&["run", &file("[1, 2]")]).expect(3);
        assert_contains!(output.stdout, "failed, exit_code: no such column");
        assert_contains!(output.stderr, "only the failures");
        env.write(
            "sum.sh",
            r#"echo "{\"done\": $(grep -o done results.json | wc -l)}""#,
        );
        let extended = run(env, &file("[3, 1, 2]"), 0);
        assert_eq!(beam_fields(&extended, "/point/x"), json!([1, 2, 3]));
        assert_eq!(beam_fields(&extended, "/attempt"), json!([1, 2, 1]));
        assert_eq!(extended["aggregate"]["result"]["done"], 3);
        let fewer = run(env, &file("[1]"), 0);
        assert_eq!(beam_fields(&fewer, "/point/x"), json!([1]));
        run(env, &file("[7]"), 0);
        assert_eq!(
            run(env, &file("[1, 4]"), 0)["id"],
            fewer["id"],
            "another of its name ran in between"
        );
        assert_eq!(
            env.ctl(&["sweep", "get", "s", "-o", "json"]).json()["id"],
            fewer["id"]
        );
    }
}

#[test]
#[long]
fn an_extended_search_passes_its_best_point_to_the_next_job() {
    let (local, server) = (TestEnv::new(), Server::start());
    for env in [&local, &server.place] {
        let first = run(
            env,
            &write_sweep(
                env,
                "say acc $X",
                "space: {x: {uniform: [0, 1]}}\nsearch: {bayes: 8}",
            ),
            0,
        );
        let extended = env
            .ctl(&["sweep", "extend", "s", "--points", "4", "-o", "json"])
            .expect(0)
            .json();
        assert_eq!(
            (&beams(&extended)[..8], beams(&extended).len()),
            (&beams(&first)[..], 12)
        );
        assert_eq!(
            beam_fields(&extended, "/point/x"),
            beam_fields(&extended, "/result/acc")
        );
        let best = extended["best"]["point"]["x"].to_string();
        let next = env.write(
            "next.yaml",
            "job: next\nafter: [s]\ncommand: echo {s.best.x}",
        );
        run(env, &next, 0);
        assert_eq!(
            env.ctl(&["job", "logs", "next"]).expect(0).stdout.trim(),
            best
        );
        let second = |values: &str| {
            let text = format!(
                "sweep: second\nafter: [s]\ncommand: echo {{s.best.x}}\nspace: {{y: {values}}}"
            );
            env.write("second.yaml", text)
        };
        let id = run(env, &second("[1]"), 0)["id"].take();
        env.ctl(&["sweep", "extend", "second", &second("[2]")])
            .expect(0);
        let all = run(env, &second("[2, 3]"), 0);
        assert_eq!(
            (&all["id"], beam_fields(&all, "/point/y")),
            (&id, json!([1, 2, 3]))
        );
        let both = env.ctl(&["sweep", "compare", "s", "s"]).expect(0).stdout;
        assert_eq!(both.matches(&best).count(), 4, "{both}");
    }
}

#[test]
fn generations_and_attempts_resume_from_checkpoints() {
    let env = TestEnv::new();
    std::fs::create_dir(env.work().join("saved")).expect("a folder");
    let script = r#"[ -e "$PRISM_CHECKPOINT" ] || { cat "${PRISM_RESTORE:-/dev/null}" params.json > "$PRISM_CHECKPOINT"; exit 1; }
say acc $X; say age $(wc -l < "$PRISM_CHECKPOINT")"#;
    let settings = "space: {x: {uniform: [0, 1]}}\nsearch: {population: {size: 2, generations: 3}}\n\
                volumes: [saved]\ncheckpoints: saved\nretries: 1\nbackoff: {initial: 10ms}";
    let sweep = run(&env, &write_sweep(&env, script, settings), 0);
    assert_eq!(
        beam_fields(&sweep, "/result/age"),
        json!([1, 1, 2, 2, 3, 3])
    );
    let (x, parents) = (
        beam_fields(&sweep, "/point/x"),
        beam_fields(&sweep, "/parent"),
    );
    let better = usize::from(x[1].as_f64() > x[0].as_f64());
    assert_eq!(
        [&parents[2], &parents[3]],
        [better; 2].map(|b| json!(b)).each_ref()
    );
    assert_eq!(x[2 + better], x[better]);
}

#[test]
#[long]
fn a_sweep_that_finished_detached_is_shown_and_not_rerun() {
    let server = Server::start();
    let file = write_sweep(
        &server.place,
        "say acc $X; sleep 600",
        "space: {x: [1, 2, 3]}\nconcurrency: 2",
    );
    let watcher = server.place.start("prismctl", &["run", &file]);
    until("the metrics of beams that run", || {
        let rows = server.ctl(&["sweep", "get", "s", "-o", "csv"]).stdout;
        (rows.contains("1,2,running,2") && rows.contains("0,1,running,1")).then_some(())
    });
    watcher.signal(rustix::process::Signal::INT);
    watcher.wait(SWEEP_TIMEOUT).expect(130);
    let finished = server
        .ctl(&["sweep", "finish", "s", "-o", "json"])
        .expect(0)
        .json();
    assert_eq!(
        beam_fields(&finished, "/status"),
        json!(["early_stopped", "early_stopped", "cancelled"])
    );
    assert_eq!(run(&server.place, &file, 0), finished);
}

#[test]
#[long]
fn an_interrupted_sweep_can_finish_with_partial_results() {
    let env = TestEnv::new();
    let file = write_sweep(
        &env,
        "[ $X = 1 ] || sleep 600; say acc $X",
        "space: {x: [1, 2]}",
    );
    let running = env.start("prismctl", &["run", &file]);
    let has_best = || {
        env.ctl(&["sweep", "get", "s"])
            .stdout
            .contains("acc=1 at x=1")
    };
    until("a first result", || has_best().then_some(()));
    running.signal(rustix::process::Signal::INT);
    running.wait(SWEEP_TIMEOUT).expect(130);
    assert!(has_best());
    let sweep = env
        .ctl(&["sweep", "finish", "s", "-o", "json"])
        .expect(0)
        .json();
    assert_eq!(beam_fields(&sweep, "/status"), json!(["done", "cancelled"]));
}

#[test]
#[long]
fn a_dependent_job_resumes_only_while_the_best_point_is_unchanged() {
    let (local, server) = (TestEnv::new(), Server::start());
    for env in [&local, &server.place] {
        let next = env.write(
            "next.yaml",
            "job: next\nafter: [models]\narray: 2\ncommand: echo {s.best.x}; exit {index}",
        );
        let [first, same, other] = ["[2]", "[2, 1]", "[2, 1, 3]"].map(|values| {
            run(
                env,
                &write_sweep(
                    env,
                    "say acc $X",
                    &format!("group: models\nspace: {{x: {values}}}"),
                ),
                0,
            );
            run(env, &next, 3)["id"].take()
        });
        assert!(first == same && same != other, "{first} {same} {other}");
        assert_eq!(env.ctl(&["job", "logs", "next"]).stdout, "3\n");
    }
}

#[test]
#[long]
fn a_mistyped_value_that_was_corrected_is_left_out() {
    let env = TestEnv::new();
    let file = |values: &str| {
        write_sweep(
            &env,
            "[ $X != 33 ] && say acc $X",
            &format!("space: {{x: {values}}}"),
        )
    };
    run(&env, &file("[1, 33]"), 3);
    let sweep = env
        .ctl(&["sweep", "extend", "s", &file("[1, 3]"), "-o", "json"])
        .expect(0)
        .json();
    assert_eq!(
        beam_fields(&sweep, "/status"),
        json!(["done", "cancelled", "done"])
    );
}

#[test]
#[long]
fn a_bayesian_search_repeats_no_point_after_its_keys_are_reordered() {
    TestEnv::new().bash(r#"file() { printf 'sweep: s\ncommand: [echo, "{\\"acc\\": {x}}"]\nobjective: {maximize: acc}\nspace: {%s}\nsearch: {bayes: %s}\n' "$@" > s.yaml; }
file 'x: [1, 2, 3, 4], a: [p, q, r]' 8; prismctl run s.yaml
file 'a: [p, q, r], x: [1, 2, 3, 4]' 12; prismctl run s.yaml -o json > all
same "$(python3 -c 'import json; print(len({(b["point"]["x"], b["point"]["a"]) for b in json.load(open("all"))["completed"]}))')" 12"#);
}

#[test]
fn best_references_keep_literal_braces_and_are_rejected_in_a_space() {
    Server::start().bash(r#"printf 'sweep: s\ncommand: [echo, "{\\"acc\\": 1}"]\nobjective: {maximize: acc}\nspace: {prompt: ["a {index} {other}"]}\n' > s.yaml
prismctl run s.yaml
prismctl job submit --name next --after s --wait -- echo '{s.best.prompt}'
same "$(prismctl job logs next)" 'a {index} {other}'
printf 'sweep: t\nafter: [s]\ncommand: "true"\nspace: {p: "{s.best.prompt}", seed: [1, 2]}\n' > t.yaml
fails 'in the command or in env' prismctl run t.yaml"#);
}

#[test]
#[long]
fn a_failing_value_can_be_removed_from_a_bayesian_search() {
    let env = TestEnv::new();
    let file = |values: &str, points: u32| {
        write_sweep(
            &env,
            "[ $X != 64 ] && say acc $X",
            &format!("space: {{x: {values}, y: {{uniform: [0, 1]}}}}\nsearch: {{bayes: {points}}}"),
        )
    };
    run(&env, &file("[64]", 2), 1);
    env.ctl(&["sweep", "extend", "s", &file("[16, 32]", 3)])
        .expect(0);
    assert_eq!(
        beam_fields(&run(&env, &file("[16, 32]", 4), 0), "/status"),
        json!(["cancelled", "cancelled", "done", "done"])
    );
}

#[test]
#[long]
fn a_bayesian_search_over_shifted_values_runs_the_new_ones() {
    let env = TestEnv::new();
    let file = |values| {
        write_sweep(
            &env,
            "say acc $X",
            &format!("space: {{x: {values}}}\nsearch: {{bayes: 3}}"),
        )
    };
    env.ctl(&["run", &file("[1, 2, 3]")]).expect(0);
    env.ctl(&["sweep", "extend", "s", &file("[3, 4, 5]")])
        .expect(0);
    let output = env.ctl(&["sweep", "get", "s", "-o", "csv"]).expect(0);
    let mut tried: Vec<_> = output
        .stdout
        .lines()
        .skip(1)
        .filter_map(|row| row.split(',').nth(1))
        .collect();
    tried.sort_unstable();
    assert_eq!(tried, ["1", "2", "3", "4", "5"]);
}
