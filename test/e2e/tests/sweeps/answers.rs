//! Tests that a sweep selects the best beam and returns complete results, however beams print and exit.

use prism_e2e::{Server, TestEnv};
use serde_json::json;

use super::{beam_fields, run, write_sweep};

#[test]
fn beams_are_ranked_however_they_print_and_what_failed_or_diverged_comes_last() {
    let place = TestEnv::new();
    let script = r#"case $X in
1) say acc 9; exit 1;; 2) say acc 9; say acc NaN;; 3) say acc '[3]';; 4) printf '{\n  "acc": 4\n}\n';;
5) say acc "5, \"curve\": [$(seq -s, 20000)]";; 6) say acc '"6"'; say note '"=1+1"';; esac"#;
    let file = write_sweep(&place, script, "space: {x: {range: [1, 6]}}");
    let rows = place.ctl(&["run", &file, "-o", "csv"]).expect(3).stdout;
    let wanted = "index,x,status,acc,note,reason\n5,6,done,6,'=1+1,\n4,5,done,5,,\n3,4,done,4,,\n2,3,done,[3],,\n1,2,done,,,\n0,1,failed,9,,exit_code\n";
    assert_eq!(rows, wanted);
    let rows = place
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
    let list = place.ctl(&["sweep", "ls"]).expect(0).stdout;
    assert!(list.contains("  acc=6 at x=6  "), "{list}");
}

#[test]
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
fn a_beam_with_long_lines_is_stopped_and_has_time_to_save() {
    let place = TestEnv::new();
    let script = r#"trap 'sleep 1; say saved true; exit 1' TERM
say acc "$X, \"layers\": [$(seq -s, 5000)]"; [ $X = 2 ] || { sleep 600 & wait; }"#;
    let more = "space: {x: [2, 1]}\nconcurrency: 1\nearly_stop: {halving: {rounds: 1}}";
    let sweep = run(&place, &write_sweep(&place, script, more), 0);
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
fn what_was_reached_in_the_time_of_a_beam_or_of_the_whole_counts() {
    for time in ["early_stop: {after: 5s}", "budget: 5s"] {
        let place = TestEnv::new();
        let sweep = run(
            &place,
            &write_sweep(
                &place,
                "say acc $X; sleep 600",
                &format!("space: {{x: [1, 2]}}\n{time}"),
            ),
            0,
        );
        assert_eq!(sweep["best"]["point"]["x"], 2, "{sweep}");
    }
}

#[test]
fn mistakes_are_named() {
    let rule = "early_stop: {halving: {rounds: 1, metric: loss";
    for (script, more, code, said) in [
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
        let place = TestEnv::new();
        let told = place
            .ctl(&["run", &write_sweep(&place, script, &more)])
            .expect(code);
        let told = told.stdout + &told.stderr;
        assert!(told.contains(said), "{told}");
    }
}

#[test]
fn nested_fields_are_columns_and_a_best_that_was_stopped_is_told_as_such() {
    let place = TestEnv::new();
    let script = r#"say acc $X; [ $X = 3 ] || sleep 600; say acc '1, "val": {"loss": 7}'"#;
    let more = "space: {x: [3, 2]}\nconcurrency: 1\nearly_stop: {halving: {rounds: 1}}";
    let told = place
        .ctl(&["run", &write_sweep(&place, script, more), "-o", "csv"])
        .expect(0);
    assert!(
        told.stdout.starts_with("index,x,status,acc,val.loss,"),
        "{}",
        told.stdout
    );
    assert!(
        told.stderr
            .contains("among completed beams, beam 0 is best"),
        "{}",
        told.stderr
    );
}

#[test]
fn a_beam_that_names_the_metric_otherwise_is_told_beside_the_best() {
    for order in ["[acc, Acc]", "[Acc, acc]"] {
        let place = TestEnv::new();
        let file = write_sweep(
            &place,
            "say $X 1",
            &format!("concurrency: 1\nspace: {{x: {order}}}"),
        );
        let said = place.ctl(&["run", &file]).expect(3);
        let said = said.stdout + &said.stderr;
        assert!(said.contains("did you mean Acc?"), "{said}");
    }
}

#[test]
fn null_between_measurements_is_a_gap_and_otherwise_no_value() {
    let place = TestEnv::new();
    let space = "space: {x: ['1', 'null 2 null', '3 null', 'null 4 NaN null']}";
    let file = write_sweep(&place, "for v in $X; do say acc $v; done", space);
    let said = place.ctl(&["run", &file]).expect(0);
    let said = said.stdout + &said.stderr;
    assert!(said.contains("best acc=2"), "{said}");
    assert!(said.contains("2 diverged or without a value"), "{said}");
}

#[test]
fn variables_have_the_values_of_the_point_and_none_of_what_it_lacks() {
    let place = TestEnv::new();
    let more = "env: {A: '{x}0', B: '{y}'}\nspace: {x: [1, 2], y: {choice: [5], when: {x: 2}}}";
    let file = write_sweep(&place, "say acc $((A + ${B-0}))", more);
    assert_eq!(
        beam_fields(&run(&place, &file, 0), "/result/acc"),
        json!([10, 25])
    );
}

#[test]
fn a_list_that_is_refined_into_steps_runs_only_the_points_between() {
    let place = TestEnv::new();
    let first = run(
        &place,
        &write_sweep(&place, "say acc $X", "space: {x: [0, 0.5, 1]}"),
        0,
    );
    for rule in ["step: 0.25", "steps: 9"] {
        let space = format!("space: {{x: {{uniform: [0, 1], {rule}}}}}");
        let finer = run(&place, &write_sweep(&place, "say acc $X", &space), 0);
        assert_eq!(finer["id"], first["id"]);
    }
    let all = place.ctl(&["sweep", "get", "s", "-o", "json"]).expect(0);
    let wanted = json!([0, 0.5, 1, 0.25, 0.75, 0.125, 0.375, 0.625, 0.875]);
    assert_eq!(beam_fields(&all.json(), "/point/x"), wanted);
}

#[test]
fn what_keeps_an_early_stop_from_working_is_said() {
    let said = |script, stop, code| {
        let place = TestEnv::new();
        let file = write_sweep(
            &place,
            script,
            &format!("space: {{x: [1]}}\nearly_stop: {stop}"),
        );
        run(&place, &file, code)["message"].to_string()
    };
    let few = said(
        "say acc 1; say acc 2",
        "{halving: {rounds: 2, first: 10}}",
        0,
    );
    assert!(
        few.contains("2 lines with acc, but the first rung is at line 10"),
        "{few}"
    );
    let held = said("sleep 600", "{after: 1s}", 3);
    assert!(held.contains("flush after each line"), "{held}");
}

#[test]
fn a_condition_means_the_number_of_a_rule_however_it_is_spelt() {
    let place = TestEnv::new();
    let space =
        "space: {x: {uniform: [0, 1], step: 0.5}, y: {choice: [1, 2], when: {x: [0.50, 1]}}}";
    let sweep = run(&place, &write_sweep(&place, "say acc $X", space), 0);
    assert_eq!(beam_fields(&sweep, "/point/y"), json!([null, 1, 2, 1, 2]));
}

#[test]
fn a_value_that_went_with_the_beginning_of_a_long_output_is_missed() {
    let place = TestEnv::new();
    let script = "say acc $X; [ $X = 1 ] || yes $(seq -s. 300) | head -c 40000000";
    let sweep = run(
        &place,
        &write_sweep(&place, script, "space: {x: [1, 2]}"),
        3,
    );
    let said = sweep["message"].to_string();
    assert!(
        said.contains("(log limit); its acc may be missing"),
        "{said}"
    );
}

#[test]
fn a_slip_in_a_variable_is_named_at_once() {
    let place = TestEnv::new();
    let file = write_sweep(
        &place,
        "say acc 1",
        "env: {O: '{optimiser} {message}'}\nspace: {optimizer: [a]}",
    );
    let said = place.ctl(&["run", &file]).expect(0).stderr;
    assert!(
        said.contains("did you mean {optimizer}?") && !said.contains("{message}"),
        "{said}"
    );
}

#[test]
fn a_last_score_behind_a_label_is_not_passed_over_in_silence() {
    let place = TestEnv::new();
    let file = write_sweep(&place, "say acc 1; printf 'Final: '; say acc 2", "");
    let said = run(&place, &file, 3)["message"].to_string();
    assert!(said.contains("Final: {"), "{said}");
}

#[test]
fn parameters_that_do_not_reach_the_script_are_named_before_and_after() {
    let place = TestEnv::new();
    let file = write_sweep(
        &place,
        "",
        "space: {lr: [1, 2], batch: [8]}\nearly_stop: {halving: {rounds: 1}}",
    );
    place.write("beam.sh", r#"echo '{"acc": 1}'"#);
    let said = place.ctl(&["run", &file]).expect(0).stderr;
    for part in [
        "does not seem to receive lr, batch",
        "once per epoch",
        "acc does not change with",
    ] {
        assert!(said.contains(part), "{said}");
    }
}

#[test]
fn a_list_needs_no_steps_and_an_aggregate_of_text_says_where_that_is() {
    let place = TestEnv::new();
    let more = "space: {x: {uniform: [0, 1]}, n: {log_range: [1, 9]}, seed: [1, 2]}
search: {list: [{x: 0.3, n: 2}]}\naggregate: echo a table";
    let file = write_sweep(&place, "say acc $X # {args}", more);
    let ran = place.ctl(&["run", &file]).expect(0);
    assert!(
        ran.stderr.contains("seem to receive n, seed:"),
        "{}",
        ran.stderr
    );
    let words: Vec<&str> = ran.stdout.split_whitespace().collect();
    let advice = words.iter().position(|word| *word == "prismctl").unwrap();
    assert_eq!(
        place.ctl(&words[advice + 1..advice + 6]).expect(0).stdout,
        "a table\n"
    );
}

#[test]
fn a_summary_on_standard_error_and_a_parameter_without_effect_are_named() {
    let place = TestEnv::new();
    let script = "say acc 1; say acc $X; [ $X = 2 ] || say acc 9 >&2 # $PRISM_PARAM_wd";
    let file = write_sweep(&place, script, "space: {x: [2, 3], wd: [0, 1]}");
    let ran = place.ctl(&["run", &file, "-o", "json"]).expect(0);
    for part in [
        "9 on its standard error",
        "PRISM_PARAM_WD",
        "does not change with wd,",
    ] {
        assert!(ran.stderr.contains(part), "{}", ran.stderr);
    }
}

#[test]
fn a_beam_that_a_budget_cut_off_is_still_named_after_the_sweep_went_on() {
    let place = TestEnv::new();
    let script = "say acc $X; [ $X = 2 ] || sleep 600";
    let said = |budget| {
        let more = format!("space: {{x: [1, 2]}}\nconcurrency: 1\nbudget: {budget}");
        place
            .ctl(&["run", &write_sweep(&place, script, &more)])
            .expect(0)
            .stderr
    };
    let compared = || place.ctl(&["sweep", "compare", "s", "s"]).expect(0).stderr;
    for said in [said("5s"), said("1h"), compared()] {
        assert!(said.contains("partial results: beam 0;"), "{said}");
    }
}

#[test]
fn a_beam_that_misnames_its_metric_is_named_whatever_else_was_said_and_after_an_extension() {
    let place = TestEnv::new();
    let script = "case $X in 1) say acc NaN;; 2) say accuracy 9;; *) say acc $X;; esac";
    for last in [3, 4] {
        let file = write_sweep(
            &place,
            script,
            &format!("space: {{x: {{range: [1, {last}]}}}}\nconcurrency: 1"),
        );
        let said = place.ctl(&["run", &file]).expect(3).stderr;
        assert!(
            said.contains("beam 1: it printed no acc") && said.contains("accuracy?"),
            "{said}"
        );
    }
    let next = place.write(
        "n.yaml",
        "job: n\nafter: [s]\ncommand: echo {s.aggregate.q}\n",
    );
    let next = place.ctl(&["run", &next]);
    assert!(
        next.stderr.contains("is not substituted"),
        "{}",
        next.stderr
    );
}

#[test]
fn a_member_that_diverges_later_is_withdrawn_for_the_table_and_the_aggregate_alike() {
    let place = TestEnv::new();
    let script = "[ $X$PRISM_PARAM_GENERATION = 92 ] && X=NaN; say acc $X";
    let more = "space: {x: {range: [1, 9]}}\nvolumes: [saved]\ncheckpoints: saved
search: {population: {size: 4, generations: 2, mutate: [x]}, list: [{x: 9}, {x: 3}, {x: 2}, {x: 1}]}
aggregate: 'grep -q withdrawn results.json # {x}'";
    place.write("saved/empty", "");
    let ran = place
        .ctl(&["run", &write_sweep(&place, script, more), "-o", "json"])
        .expect(0);
    assert!(
        ran.stderr.contains("are not substituted in the aggregate"),
        "{}",
        ran.stderr
    );
    let sweep = ran.json();
    assert_eq!(sweep["completed"][0]["status"], "withdrawn");
    assert_ne!(sweep["best"]["point"]["x"], 9);
}

#[test]
fn a_best_among_those_that_a_diverging_beam_had_stopped_is_doubted() {
    let place = TestEnv::new();
    place.write("meet/empty", "");
    let script = "if [ $X = 2 ]; then for _ in $(seq 64); do say acc 2; done; touch meet/first; until [ -e meet/stopped ]; do sleep 0.1; done; say acc NaN
else trap 'touch meet/stopped; exit' TERM; until [ -e meet/first ]; do sleep 0.1; done; for _ in $(seq 64); do say acc 1; sleep 0.5; done; fi";
    let more = "space: {x: [1, 2]}\nvolumes: [meet]\nearly_stop: {halving: {rounds: 7}}";
    let said = place
        .ctl(&["run", &write_sweep(&place, script, more)])
        .expect(3)
        .stderr;
    assert!(said.contains("no beam completed with a value"), "{said}");
}

#[test]
fn waiting_for_a_sweep_without_a_best_ends_as_running_it_does() {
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
    let said = server.ctl(&["job", "wait", "s"]).expect(3).stderr;
    assert!(said.contains("did you mean accuracy?"), "{said}");
}

#[test]
fn a_point_that_a_full_search_has_no_room_for_starts_nothing_anew() {
    let place = TestEnv::new();
    let file = |list| {
        let more =
            format!("space: {{x: {{range: [1, 99]}}}}\nsearch: {{bayes: 3, list: [{list}]}}");
        write_sweep(&place, "say acc $X", &more)
    };
    place.ctl(&["run", &file("{x: 1}")]).expect(0);
    let said = place
        .ctl(&["run", &file("{x: 1}, {x: 2}")])
        .expect(1)
        .stderr;
    assert!(
        said.contains("ask for more") && said.contains("--new"),
        "{said}"
    );
    let file = write_sweep(
        &place,
        "",
        "space: {a: [0.90, 1], x: {choice: [1], when: {a: 0.9}}}",
    );
    let said = place.ctl(&["run", &file]).expect(2).stderr;
    assert!(said.contains("spells it 0.90"), "{said}");
}

#[test]
fn a_value_that_only_an_earlier_attempt_printed_is_missed_as_such() {
    let place = TestEnv::new();
    let script = "[ $PRISM_TASK_ATTEMPT = 2 ] || { say acc 1; exit 1; }";
    let sweep = run(&place, &write_sweep(&place, script, "retries: 1"), 3);
    let said = sweep["message"].to_string();
    assert!(
        said.contains("with acc in attempt 2, and only the last"),
        "{said}"
    );
}
