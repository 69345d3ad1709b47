//! Tests `prismctl run` with a pipeline file and no server.

use prism_e2e::TestEnv;
use prism_test_kit::{assert_contains, long};
use serde_json::Value;

/// Writes a pipeline whose last stage runs `evaluate` on the sum of three numbers.
fn write_pipeline(env: &TestEnv, evaluate: &str) -> String {
    let text = format!(
        "\
pipeline: sums
stages:
  - job: prepare
    array: 3
    command: echo {{index}} > number
    outputs: [number]
  - job: add
    inputs: [{{job: prepare, at: numbers}}]
    command: echo $(( $(cat numbers/1/number) + $(cat numbers/2/number) )) > sum
    outputs: [sum]
  - job: evaluate
    inputs: [{{job: add, at: total}}]
    command: {evaluate}
    outputs: [report]
"
    );
    env.write("pipeline.yaml", text)
}

fn states(run: &Value) -> Vec<&str> {
    let stages = run["stages"].as_array().expect("a run has stages");
    Vec::from_iter(stages.iter().filter_map(|stage| stage["status"].as_str()))
}

#[test]
fn a_fixed_stage_is_the_only_one_that_runs_again() {
    let env = TestEnv::new();
    let file = write_pipeline(&env, "echo no model >&2; exit 7");
    let failed = env.ctl(&["run", &file, "-o", "json"]).expect(1);
    assert_eq!(states(&failed.json()), ["COMPLETED", "COMPLETED", "FAILED"]);
    assert_contains!(failed.stderr, "stage evaluate failed");
    assert_contains!(failed.stderr, "no model");

    write_pipeline(&env, "cat total/sum | tee report");
    let plan = env.ctl(&["run", &file, "--dry-run", "-o", "json"]);
    let plan = plan.expect(0).json();
    assert_eq!(states(&plan), ["CACHED", "CACHED", "WAITING"]);
    let fixed = env.ctl(&["run", &file, "-o", "json"]).expect(0).json();
    assert_eq!(states(&fixed), ["CACHED", "CACHED", "COMPLETED"]);
    let job = fixed["stages"][2]["job"].as_str().expect("it ran");
    let report = env
        .work()
        .join(format!("prism-outputs/evaluate-{job}/report"));
    assert_eq!(std::fs::read_to_string(report).expect("a report"), "3\n");

    let unchanged = env.ctl(&["run", &file, "-o", "json"]).expect(0).json();
    assert_eq!(states(&unchanged), ["CACHED"; 3]);
    assert_eq!(env.ctl(&["logs", "evaluate"]).expect(0).stdout, "3\n");
    let listed = env.ctl(&["pipeline", "ls", "-o", "ndjson"]).expect(0);
    assert_eq!(listed.stdout.lines().count(), 3);
}

#[test]
fn a_cached_run_keeps_every_edit_to_its_downloaded_files() {
    let env = TestEnv::new();
    let text =
        "pipeline: p\nstages: [{job: a, command: echo result > report, outputs: [report]}]\n";
    let file = env.write("pipeline.yaml", text);
    let run = env.ctl(&["run", &file, "-o", "json"]).expect(0).json();
    let job = run["stages"][0]["job"].as_str().expect("it ran");
    let report = format!("prism-outputs/a-{job}/report");
    for edit in ["first", "second"] {
        env.write(&report, edit);
        assert_contains!(env.ctl(&["run", &file]).expect(0).stderr, "report.old");
    }
    let read = |suffix| std::fs::read_to_string(env.work().join(format!("{report}{suffix}")));
    let found = ["", ".old", ".old.2"].map(|suffix| read(suffix).expect("it exists"));
    assert_eq!(found, ["result\n", "first", "second"]);
}

#[test]
fn a_stage_of_different_programs_fails_without_its_output() {
    let env = TestEnv::new();
    for stage in [
        "job: a, tasks: [{command: 'true'}, {command: ls}]",
        "sweep: a, space: {x: [1]}, command: 'echo {x}', aggregate: {command: ls}",
    ] {
        let text = format!("pipeline: p\nstages: [{{{stage}, outputs: [model]}}]\n");
        let failed = env.ctl(&["run", &env.write("pipeline.yaml", text), "-o", "json"]);
        assert_contains!(failed.stderr, "did not write model");
        assert_eq!(states(&failed.json()), ["FAILED"]);
    }
}

#[test]
fn a_job_that_reads_a_separate_run_is_refused() {
    let env = TestEnv::new();
    let text = "job: fit\ncommand: [ls]\ninputs: [{job: prepare, at: data}]\n";
    let refused = env.ctl(&["run", &env.write("job.yaml", text)]).expect(2);
    assert_contains!(refused.stderr, "pipeline");
}

#[test]
fn a_stage_is_cached_until_a_file_of_its_python_environment_changes() {
    let env = TestEnv::new();
    let venv = env.path().join("venv");
    let mut create = std::process::Command::new("/usr/bin/python3");
    create.args(["-m", "venv", "--without-pip"]).arg(&venv);
    assert!(create.status().expect("Python starts").success());
    let text = format!(
        "pipeline: p\npython: {}\nstages: [{{job: a, command: [python, -V]}}]\n",
        venv.display()
    );
    let file = env.write("pipeline.yaml", text);
    for (source, state) in [("1", "COMPLETED"), ("1", "CACHED"), ("2", "COMPLETED")] {
        std::fs::write(venv.join("lib/module.py"), source).expect("the venv is writable");
        let run = env.ctl(&["run", &file, "-o", "json"]).expect(0).json();
        assert_eq!(states(&run), [state]);
    }
}

#[test]
fn a_stage_fails_in_the_task_that_does_not_write_its_output() {
    let env = TestEnv::new();
    let text = "\
pipeline: p
stages:
  - job: count
    map: {lines: [x, y]}
    command: test {item} = y || touch {item}.txt
    outputs: {paths: ['{item}.txt'], on_failure: true}
  - {job: total, inputs: [{job: count}], command: ls count}
";
    let file = env.write("pipeline.yaml", text);
    for _ in 0..2 {
        let failed = env.ctl(&["run", &file, "-o", "json"]).expect(3);
        let run = failed.json();
        assert_eq!(states(&run), ["FAILED", "BLOCKED"]);
        assert_contains!(failed.stderr, "stage count failed in task 1");
        let job = run["stages"][0]["job"].as_str().expect("it ran");
        let kept = format!("prism-outputs/count-{job}/0/x.txt");
        assert!(env.work().join(kept).exists());
    }
}

#[test]
#[long]
fn an_input_that_would_hide_an_uploaded_file_is_refused() {
    let env = TestEnv::new();
    env.write("data/split/.gitkeep", "");
    for upload in ["project: .", "files: [data]"] {
        let text = format!(
            "\
pipeline: p
stages:
  - {{job: split, command: touch a, outputs: [a]}}
  - {{job: fit, {upload}, inputs: [{{job: split, at: data/split}}], command: ls}}
"
        );
        let file = env.write("pipeline.yaml", text);
        env.ctl(&["run", &file, "--dry-run"]).expect(0);
        let labels = env.write("data/split/labels", "");
        let refused = env.ctl(&["run", &file]).expect(2);
        assert_contains!(refused.stderr, "hide the uploaded file data/split/labels");
        std::fs::remove_file(labels).expect("it was written");
    }
}

#[test]
#[long]
fn a_stage_passes_on_linked_uploads_and_empty_directories_of_its_project() {
    let env = TestEnv::new();
    std::fs::create_dir(env.work().join("rejects")).expect("it is new");
    env.write("config", "text");
    let text = "\
pipeline: p
stages:
  - {job: fit, project: ., command: ln -s config used, outputs: [used, rejects]}
  - {job: read, inputs: [{job: fit}], command: grep text fit/used && ls fit/rejects}
";
    env.ctl(&["run", &env.write("pipeline.yaml", text)])
        .expect(0);
}

#[test]
#[long]
fn a_stage_may_write_only_an_empty_directory() {
    let env = TestEnv::new();
    let text = "\
pipeline: p
stages:
  - {job: check, command: mkdir rejects, outputs: [rejects]}
  - {job: sort, inputs: [{job: check}], command: cp -r check/rejects sorted, outputs: [sorted]}
";
    env.ctl(&["run", &env.write("pipeline.yaml", text)])
        .expect(0);
}
