//! Tests that a sweep selects the best beam and returns complete results, however beams print and exit.

use prism_e2e::{Server, TestEnv};
use prism_test_kit::{assert_contains, long};
use serde_json::json;

use super::{beam_fields, run, write_sweep};

#[test]
#[long]
fn all_result_formats_are_ranked_with_failed_and_diverged_beams_last() {
    let env = TestEnv::new();
    let script = r#"case $X in
1) say acc 9; exit 1;; 2) say acc 9; say acc NaN;; 3) say acc '[3]';; 4) printf '{\n  "acc": 4\n}\n';;
5) say acc "5, \"curve\": [$(seq -s, 20000)]";; 6) say acc '"6"'; say note '"=1+1"';; esac"#;
    let file = write_sweep(&env, script, "space: {x: {range: [1, 6]}}");
    let rows = env.ctl(&["run", &file, "-o", "csv"]).expect(3).stdout;
    let expected = "index,x,status,acc,note,reason\n5,6,done,6,'=1+1,\n4,5,done,5,,\n3,4,done,4,,\n2,3,done,[3],,\n1,2,done,,,\n0,1,failed,9,,exit_code\n";
    assert_eq!(rows, expected);
    let rows = env
        .ctl(&[
            "sweep",
            "get",
            "s",
            "--sort",
            "x",
            "--columns",
            "acc",
            "-o",
            "csv",
        ])
        .expect(0)
        .stdout;
    assert!(rows.starts_with("index,acc,status\n0,9,failed"), "{rows}");
    let list = env.ctl(&["sweep", "ls"]).expect(0).stdout;
    assert_contains!(list, "  acc=6 at x=6  ");
}

#[test]
#[long]
fn a_large_table_has_every_beam() {
    let server = Server::start();
    let file = write_sweep(
        &server.place,
        r#"say acc "$X, \"curve\": [$(seq -s, 8000)]""#,
        "space: {x: {range: [1, 40]}}",
    );
    run(&server.place, &file, 0);
    let rows = server
        .api()
        .get("/api/v1/sweeps/s/results?format=csv")
        .expect(200)
        .text();
    assert_eq!(
        rows.lines().filter(|row| row.ends_with(",8000]\"")).count(),
        40
    );
}

#[test]
#[long]
fn a_beam_with_long_lines_is_stopped_and_has_time_to_save() {
    let env = TestEnv::new();
    let script = r#"trap 'sleep 1; say saved true; exit 1' TERM
say acc "$X, \"layers\": [$(seq -s, 5000)]"; [ $X = 2 ] || { sleep 600 & wait; }"#;
    let settings = "space: {x: [2, 1]}\nconcurrency: 1\nearly_stop: {halving: {rounds: 1}}";
    let sweep = run(&env, &write_sweep(&env, script, settings), 0);
    assert_eq!(
        beam_fields(&sweep, "/status"),
        json!(["done", "early_stopped"])
    );
    assert_eq!(
        beam_fields(&sweep, "/result")[1],
        json!({"saved": true, "acc": 1})
    );
}

#[test]
#[long]
fn partial_results_count_when_a_time_limit_or_budget_expires() {
    for time in ["early_stop: {after: 5s}", "budget: 5s"] {
        let env = TestEnv::new();
        let sweep = run(
            &env,
            &write_sweep(
                &env,
                "say acc $X; sleep 600",
                &format!("space: {{x: [1, 2]}}\n{time}"),
            ),
            0,
        );
        assert_eq!(sweep["best"]["point"]["x"], 2, "{sweep}");
    }
}

#[test]
#[long]
fn common_mistakes_are_reported() {
    let rule = "early_stop: {halving: {rounds: 1, metric: loss";
    for (script, settings, code, expected) in [
        (
            "say acc 1",
            "command: sh beam.sh ${args}".to_owned(),
            0,
            "write {args}",
        ),
        ("say val_acc 1", String::new(), 3, "did you mean val_acc?"),
        ("say acc 1", format!("{rule}}}}}"), 2, "needs direction"),
        (
            "say acc 1; say los 1",
            format!("{rule}, direction: minimize}}}}"),
            0,
            "did you mean los?",
        ),
        (
            "say acc 1",
            "space: {x: [1, 2]}\nsearch: {random: 3}".to_owned(),
            0,
            "the space has only 2",
        ),
    ] {
        let env = TestEnv::new();
        let output = env
            .ctl(&["run", &write_sweep(&env, script, &settings)])
            .expect(code);
        let output = output.stdout + &output.stderr;
        assert_contains!(output, expected);
    }
}

#[test]
#[long]
fn nested_fields_become_columns_and_an_early_stopped_best_is_flagged() {
    let env = TestEnv::new();
    let script = r#"say acc $X; [ $X = 3 ] || sleep 600; say acc '1, "val": {"loss": 7}'"#;
    let settings = "space: {x: [3, 2]}\nconcurrency: 1\nearly_stop: {halving: {rounds: 1}}";
    let output = env
        .ctl(&["run", &write_sweep(&env, script, settings), "-o", "csv"])
        .expect(0);
    assert!(
        output.stdout.starts_with("index,x,status,acc,val.loss,"),
        "{}",
        output.stdout
    );
    assert_contains!(output.stderr, "among completed beams, beam 0 is best");
}

#[test]
fn a_misnamed_metric_is_reported_even_with_a_best_beam() {
    for order in ["[acc, Acc]", "[Acc, acc]"] {
        let env = TestEnv::new();
        let file = write_sweep(
            &env,
            "say $X 1",
            &format!("concurrency: 1\nspace: {{x: {order}}}"),
        );
        let output = env.ctl(&["run", &file]).expect(3);
        let output = output.stdout + &output.stderr;
        assert_contains!(output, "did you mean Acc?");
    }
}

#[test]
#[long]
fn null_is_skipped_only_when_it_marks_a_gap_between_measurements() {
    let env = TestEnv::new();
    let space = "space: {x: ['1', 'null 2 null', '3 null', 'null 4 NaN null']}";
    let file = write_sweep(&env, "for v in $X; do say acc $v; done", space);
    let output = env.ctl(&["run", &file]).expect(0);
    let output = output.stdout + &output.stderr;
    assert_contains!(output, "best acc=2");
    assert_contains!(output, "2 diverged or without a value");
}

#[test]
#[long]
fn env_uses_point_values_and_omits_inactive_parameters() {
    let env = TestEnv::new();
    let settings = "env: {A: '{x}0', B: '{y}'}\nspace: {x: [1, 2], y: {choice: [5], when: {x: 2}}}";
    let file = write_sweep(&env, "say acc $((A + ${B-0}))", settings);
    assert_eq!(
        beam_fields(&run(&env, &file, 0), "/result/acc"),
        json!([10, 25])
    );
}

#[test]
#[long]
fn refining_a_list_into_steps_runs_only_new_points() {
    let env = TestEnv::new();
    let first = run(
        &env,
        &write_sweep(&env, "say acc $X", "space: {x: [0, 0.5, 1]}"),
        0,
    );
    for rule in ["step: 0.25", "steps: 9"] {
        let space = format!("space: {{x: {{uniform: [0, 1], {rule}}}}}");
        let finer = run(&env, &write_sweep(&env, "say acc $X", &space), 0);
        assert_eq!(finer["id"], first["id"]);
    }
    let all = env.ctl(&["sweep", "get", "s", "-o", "json"]).expect(0);
    let expected = json!([0, 0.5, 1, 0.25, 0.75, 0.125, 0.375, 0.625, 0.875]);
    assert_eq!(beam_fields(&all.json(), "/point/x"), expected);
}

#[test]
#[long]
fn ineffective_early_stopping_is_explained() {
    let message_for = |script, stop, code| {
        let env = TestEnv::new();
        let file = write_sweep(
            &env,
            script,
            &format!("space: {{x: [1]}}\nearly_stop: {stop}"),
        );
        run(&env, &file, code)["message"].to_string()
    };
    let few = message_for(
        "say acc 1; say acc 2",
        "{halving: {rounds: 2, first: 10}}",
        0,
    );
    assert_contains!(few, "2 lines with acc, but the first rung is at line 10");
    let buffered = message_for("sleep 600", "{after: 1s}", 3);
    assert_contains!(buffered, "flush after each line");
}

#[test]
#[long]
fn a_condition_on_a_range_compares_numerically() {
    let env = TestEnv::new();
    let space =
        "space: {x: {uniform: [0, 1], step: 0.5}, y: {choice: [1, 2], when: {x: [0.50, 1]}}}";
    let sweep = run(&env, &write_sweep(&env, "say acc $X", space), 0);
    assert_eq!(beam_fields(&sweep, "/point/y"), json!([null, 1, 2, 1, 2]));
}

#[test]
#[long]
fn warns_about_a_metric_lost_to_log_truncation() {
    let env = TestEnv::new();
    let script = "say acc $X; [ $X = 1 ] || yes $(seq -s. 300) | head -c 40000000";
    let sweep = run(&env, &write_sweep(&env, script, "space: {x: [1, 2]}"), 3);
    let output = sweep["message"].to_string();
    assert_contains!(output, "(log limit); its acc may be missing");
}

#[test]
#[long]
fn a_misspelled_placeholder_in_env_is_reported() {
    let env = TestEnv::new();
    let file = write_sweep(
        &env,
        "say acc 1",
        "env: {O: '{optimiser} {message}'}\nspace: {optimizer: [a]}",
    );
    let output = env.ctl(&["run", &file]).expect(0).stderr;
    assert!(
        output.contains("did you mean {optimizer}?") && !output.contains("{message}"),
        "{output}"
    );
}

#[test]
#[long]
fn warns_about_a_final_result_with_a_text_prefix() {
    let env = TestEnv::new();
    let file = write_sweep(&env, "say acc 1; printf 'Final: '; say acc 2", "");
    let output = run(&env, &file, 3)["message"].to_string();
    assert_contains!(output, "Final: {");
}

#[test]
#[long]
fn unused_parameters_are_reported_before_and_after_the_run() {
    let env = TestEnv::new();
    let file = write_sweep(
        &env,
        "",
        "space: {lr: [1, 2], batch: [8]}\nearly_stop: {halving: {rounds: 1}}",
    );
    env.write("beam.sh", r#"echo '{"acc": 1}'"#);
    let output = env.ctl(&["run", &file]).expect(0).stderr;
    for part in [
        "does not seem to receive lr, batch",
        "once per epoch",
        "acc does not change with",
    ] {
        assert_contains!(output, part);
    }
}

#[test]
#[long]
fn a_list_search_needs_no_steps_and_a_text_aggregate_points_to_its_log() {
    let env = TestEnv::new();
    let settings = "space: {x: {uniform: [0, 1]}, n: {log_range: [1, 9]}, seed: [1, 2]}
search: {list: [{x: 0.3, n: 2}]}\naggregate: echo a table";
    let file = write_sweep(&env, "say acc $X # {args}", settings);
    let output = env.ctl(&["run", &file]).expect(0);
    assert_contains!(output.stderr, "seem to receive n, seed:");
    let words: Vec<&str> = output.stdout.split_whitespace().collect();
    let advice = words.iter().position(|word| *word == "prismctl").unwrap();
    assert_eq!(
        env.ctl(&words[advice + 1..advice + 6]).expect(0).stdout,
        "a table\n"
    );
}

#[test]
#[long]
fn warns_about_results_on_stderr_and_ineffective_parameters() {
    let env = TestEnv::new();
    let script = "say acc 1; say acc $X; [ $X = 2 ] || say acc 9 >&2 # $PRISM_PARAM_wd";
    let file = write_sweep(&env, script, "space: {x: [2, 3], wd: [0, 1]}");
    let output = env.ctl(&["run", &file, "-o", "json"]).expect(0);
    for part in [
        "9 on its standard error",
        "PRISM_PARAM_WD",
        "does not change with wd,",
    ] {
        assert_contains!(output.stderr, part);
    }
}

#[test]
#[long]
fn the_budget_warning_persists_after_the_sweep_continues() {
    let env = TestEnv::new();
    let script = "say acc $X; [ $X = 2 ] || sleep 600";
    let output = |budget| {
        let settings = format!("space: {{x: [1, 2]}}\nconcurrency: 1\nbudget: {budget}");
        env.ctl(&["run", &write_sweep(&env, script, &settings)])
            .expect(0)
            .stderr
    };
    let compared = || env.ctl(&["sweep", "compare", "s", "s"]).expect(0).stderr;
    for output in [output("5s"), output("1h"), compared()] {
        assert_contains!(output, "partial results: beam 0;");
    }
}

#[test]
fn a_misnamed_metric_is_reported_despite_other_warnings_and_extensions() {
    let env = TestEnv::new();
    let script = "case $X in 1) say acc NaN;; 2) say accuracy 9;; *) say acc $X;; esac";
    for last in [3, 4] {
        let file = write_sweep(
            &env,
            script,
            &format!("space: {{x: {{range: [1, {last}]}}}}\nconcurrency: 1"),
        );
        let run = env.ctl(&["run", &file]).expect(3);
        // The order of the results decides whether the hint is the sweep's message or a warning.
        let output = format!("{}{}", run.stdout, run.stderr);
        assert!(
            output
                .lines()
                .any(|line| line.contains("beam 1") && line.contains("did you mean accuracy?")),
            "{output}"
        );
    }
    let next = env.write(
        "n.yaml",
        "job: n\nafter: [s]\ncommand: echo {s.aggregate.q}\n",
    );
    let next = env.ctl(&["run", &next]);
    assert_contains!(next.stderr, "is not substituted");
}

#[test]
#[long]
fn a_diverged_population_member_is_withdrawn_from_table_and_aggregate() {
    let env = TestEnv::new();
    let script = "[ $X$PRISM_PARAM_GENERATION = 92 ] && X=NaN; say acc $X";
    let settings = "space: {x: {range: [1, 9]}}\nvolumes: [saved]\ncheckpoints: saved
search: {population: {size: 4, generations: 2, mutate: [x]}, list: [{x: 9}, {x: 3}, {x: 2}, {x: 1}]}
aggregate: 'grep -q withdrawn results.json # {x}'";
    env.write("saved/empty", "");
    let output = env
        .ctl(&["run", &write_sweep(&env, script, settings), "-o", "json"])
        .expect(0);
    assert_contains!(output.stderr, "are not substituted in the aggregate");
    let sweep = output.json();
    assert_eq!(sweep["completed"][0]["status"], "withdrawn");
    assert_ne!(sweep["best"]["point"]["x"], 9);
}

#[test]
fn warns_when_the_only_beam_to_survive_early_stopping_diverges() {
    let env = TestEnv::new();
    env.write("meet/empty", "");
    let script = "if [ $X = 2 ]; then for _ in $(seq 64); do say acc 2; done; touch meet/first; until [ -e meet/stopped ]; do sleep 0.1; done; say acc NaN
else trap 'touch meet/stopped; exit' TERM; until [ -e meet/first ]; do sleep 0.1; done; for _ in $(seq 64); do say acc 1; sleep 0.5; done; fi";
    let settings = "space: {x: [1, 2]}\nvolumes: [meet]\nearly_stop: {halving: {rounds: 7}}";
    let output = env
        .ctl(&["run", &write_sweep(&env, script, settings)])
        .expect(3)
        .stderr;
    assert_contains!(output, "no beam completed with a value");
}

#[test]
#[long]
fn wait_and_run_exit_alike_for_a_sweep_with_unranked_beams() {
    let server = Server::start();
    let file = write_sweep(&server.place, "say other 1", "");
    server.ctl(&["job", "submit", &file]).expect(0);
    server.ctl(&["job", "wait", "s"]).expect(3);
    let script = "case $X in 1) say acc NaN;; 2) say accuracy 9;; *) say acc $X;; esac";
    let file = write_sweep(
        &server.place,
        script,
        "space: {x: [1, 2, 3]}\nconcurrency: 1",
    );
    server.ctl(&["job", "submit", &file]).expect(0);
    let output = server.ctl(&["job", "wait", "s"]).expect(3).stderr;
    assert_contains!(output, "did you mean accuracy?");
}

#[test]
#[long]
fn adding_a_point_to_an_exhausted_search_is_rejected() {
    let env = TestEnv::new();
    let file = |list| {
        let settings =
            format!("space: {{x: {{range: [1, 99]}}}}\nsearch: {{bayes: 3, list: [{list}]}}");
        write_sweep(&env, "say acc $X", &settings)
    };
    env.ctl(&["run", &file("{x: 1}")]).expect(0);
    let output = env.ctl(&["run", &file("{x: 1}, {x: 2}")]).expect(1).stderr;
    assert_contains!(output, "ask for more", "--new");
    let file = write_sweep(
        &env,
        "",
        "space: {a: [0.90, 1], x: {choice: [1], when: {a: 0.9}}}",
    );
    let output = env.ctl(&["run", &file]).expect(2).stderr;
    assert_contains!(output, "spells it 0.90");
}

#[test]
#[long]
fn warns_when_only_an_earlier_attempt_printed_the_metric() {
    let env = TestEnv::new();
    let script = "[ $PRISM_TASK_ATTEMPT = 2 ] || { say acc 1; exit 1; }";
    let sweep = run(&env, &write_sweep(&env, script, "retries: 1"), 3);
    let output = sweep["message"].to_string();
    assert_contains!(output, "with acc in attempt 2, and only the last");
}
