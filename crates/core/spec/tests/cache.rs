//! Which changes to a stage invalidate its cached results, and how they are named.

use prism_spec::{
    CauseKind, Document, HiddenPosition, JobSpec, KeyParts, Manifest, ManifestEntry, RunCause,
    StageReason, TASK_DIR, TaskKeys, Work, changed_files, parse_file,
};
use prism_types::TimeMs;
use proptest::prelude::*;

const JOB: &str = "job: a\ncommand: [run]\n";
const SWEEP: &str = "sweep: a\ncommand: [run, '{x}']\nobjective: {maximize: acc}\n";

fn spec(head: &str, rest: &str) -> JobSpec {
    let text = format!("{head}{rest}");
    let (Document::Job(job) | Document::Sweep(job)) =
        parse_file("a.yaml", text.as_bytes()).unwrap()
    else {
        panic!("{text} is a sandbox");
    };
    job.resolve(Default::default()).unwrap().spec
}

fn changes(earlier: &JobSpec, spec: &JobSpec) -> String {
    let causes = KeyParts::of(spec).changes_from(&KeyParts::of(earlier));
    let reason = StageReason {
        causes,
        ..StageReason::default()
    };
    reason.to_string()
}

/// The pairs of new and earlier indexes that the cache would reuse.
fn reused(earlier: &JobSpec, spec: &JobSpec) -> Vec<(u32, u32)> {
    let is_shared = KeyParts::of(spec).shared_digest() == KeyParts::of(earlier).shared_digest();
    match TaskKeys::of(spec).zip(TaskKeys::of(earlier)) {
        Some((new, old)) if is_shared => new.matches(&old, HiddenPosition::in_spec(spec)),
        _ => Vec::new(),
    }
}

fn map(command: &str, lines: &[impl AsRef<str>]) -> JobSpec {
    let mut spec = spec(JOB, "");
    spec.work = Work::Map {
        command: vec!["run".into(), command.into()],
        lines: lines.iter().map(AsRef::as_ref).collect(),
    };
    spec
}

fn tree(files: &[(&str, &str)], modified: u64) -> Manifest {
    let entries = files.iter().map(|(path, content)| ManifestEntry {
        path: (*path).into(),
        sha256: Some(content.repeat(64)),
        modified: TimeMs(modified),
        ..ManifestEntry::default()
    });
    Manifest {
        entries: entries.collect(),
        ..Manifest::default()
    }
}

#[test]
fn limits_and_labels_change_nothing() {
    for rest in [
        "resources: {cpu: 4, memory: 8Gi, disk: 1Gi}",
        "timeout: 1h\nretries: 7\ngrace: 1m",
        "priority: 5\nconcurrency: 1\nmax_failures: 2",
        "labels: {a: b}\ngroup: g",
        "after: [other]",
    ] {
        let (earlier, new) = (spec(JOB, ""), spec(JOB, rest));
        assert_eq!(changes(&earlier, &new), "cached", "{rest}");
        assert_eq!(reused(&earlier, &new), [(0, 0)], "{rest}");
    }
}

#[test]
fn a_change_is_named_and_leaves_nothing_to_reuse() {
    let file = |content| format!("files: [{{path: a.py, content: {content}}}]");
    let image = |digit: &str| format!("image: python@sha256:{}", digit.repeat(64));
    for (earlier, new, named) in [
        (
            "env: {A: 1, B: 1}",
            "env: {A: 1, B: 2}",
            "variable B changed",
        ),
        ("env: {A: ''}", "", "variable A changed"),
        (&*file("x"), &*file("y"), "file a.py changed"),
        (&*image("1"), &*image("2"), "the image changed"),
        ("outputs: [a]", "outputs: [a, b]", "`outputs` changed"),
        ("", "resources: {gpu: 1}", "the use of a GPU changed"),
        ("", "inputs: [{job: b, at: /in}]", "input /in changed"),
        ("array: 2", "array: 3", "the list of tasks changed"),
        (
            "network: [example.com]\nafter: [one]",
            "network: [example.com]\nafter: [two]",
            "a stage in `after` ran again",
        ),
    ] {
        let (earlier, new) = (spec(JOB, earlier), spec(JOB, new));
        assert_eq!(changes(&earlier, &new), named);
        assert_eq!(reused(&earlier, &new), [], "{named}");
    }
}

#[test]
fn the_producer_of_an_input_does_not_count() {
    let reading = |job: &str| spec(JOB, &format!("inputs: [{{job: {job}, at: /in}}]"));
    assert_eq!(changes(&reading("one"), &reading("two")), "cached");
}

#[test]
fn a_producer_in_after_counts_if_the_stage_can_see_its_effects() {
    let reading = |job: &str| {
        let rest = format!("inputs: [{{job: {job}, at: /in}}]\nafter: [{job}]\nsecrets: [key]");
        spec(JOB, &rest)
    };
    let named = changes(&reading("one"), &reading("two"));
    assert_eq!(named, "a stage in `after` ran again");
}

#[test]
fn a_project_counts_by_content_and_names_its_changed_files() {
    let with = |tree: &Manifest| {
        let mut spec = spec(JOB, "");
        spec.project.trees.push(tree.tree_at(TASK_DIR));
        spec
    };
    let earlier = tree(&[("a", "1"), ("b", "2"), ("c", "3")], 1);
    let touched = tree(&[("a", "1"), ("b", "2"), ("c", "3")], 2);
    let edited = tree(&[("a", "1"), ("b", "4"), ("d", "3")], 2);
    assert_eq!(changes(&with(&earlier), &with(&touched)), "cached");
    assert_eq!(reused(&with(&earlier), &with(&edited)), []);
    let named = ["b", "c", "d"].map(|path| RunCause::new(CauseKind::File, path));
    assert_eq!(changed_files(&[edited], &[earlier]), named);
}

#[test]
fn access_to_the_outside_needs_a_request() {
    assert_eq!(spec(JOB, "").external_access(), None);
    for (rest, field) in [
        ("network: [example.com]", "`network`"),
        ("secrets: [key]", "`secrets`"),
        ("volumes: [{name: data, at: /data}]", "`volumes`"),
        ("isolation: none", "`isolation: none`"),
    ] {
        assert_eq!(spec(JOB, rest).external_access(), Some(field));
    }
}

#[test]
fn a_task_that_sees_its_position_must_keep_it() {
    let moved = |command| reused(&map(command, &["a", "c"]), &map(command, &["a", "b", "c"]));
    assert_eq!(moved("{item}"), [(0, 0), (2, 1)]);
    assert_eq!(moved("{index}"), [(0, 0)]);
    assert_eq!(moved("$PRISM_TASK_INDEX"), [(0, 0)]);
    assert_eq!(moved("$PRISM_TASK_COUNT"), []);
}

#[test]
fn a_task_cannot_read_a_position_that_its_key_ignores() {
    let mut spec = map("$PRISM_TASK_COUNT", &["a", "b"]);
    spec.project.hidden_position = HiddenPosition::in_spec(&spec);
    let stored: JobSpec = serde_json::from_str(&serde_json::to_string(&spec).unwrap()).unwrap();
    let task = stored.command_of(1, Default::default(), 1).unwrap();
    let number = |name| task.env.get(name).unwrap().parse::<u32>().ok();
    assert_eq!(number(HiddenPosition::INDEX), None);
    assert_eq!(number(HiddenPosition::COUNT), Some(2));
}

#[test]
fn the_shards_of_an_array_always_see_their_position() {
    let hidden = HiddenPosition::in_spec(&spec(JOB, "array: 2"));
    assert_eq!(hidden, HiddenPosition::default());
}

#[test]
fn more_seeds_keep_the_earlier_ones() {
    let pairs = reused(&spec(JOB, "repeat: 2"), &spec(JOB, "repeat: 3"));
    assert_eq!(pairs, [(0, 0), (1, 1)]);
}

#[test]
fn a_grid_keeps_its_trials_but_not_its_aggregate() {
    let grid = |values: &str| spec(SWEEP, &format!("space: {{x: {values}}}\naggregate: sum"));
    assert_eq!(
        reused(&grid("[1, 3]"), &grid("[1, 2, 3]")),
        [(0, 0), (2, 1)]
    );
}

#[test]
fn trials_that_depend_on_each_other_are_reused_only_together() {
    for rest in [
        "space: {x: {uniform: [0, 1]}}\nsearch: {bayes: 4}",
        "space: {x: [1, 2]}\nearly_stop: {halving: {metric: acc, rounds: 2}}",
    ] {
        let sweep = spec(SWEEP, rest);
        assert_eq!(TaskKeys::of(&sweep), None, "{rest}");
        assert_eq!(changes(&sweep, &sweep), "cached");
    }
}

#[test]
fn a_long_reason_is_shortened() {
    let reason = StageReason {
        causes: Vec::from_iter((0..7).map(|n| RunCause::new(CauseKind::File, n))),
        reused: 1,
        tasks: 2,
    };
    let text = reason.to_string();
    assert!(text.ends_with("file 4 changed; and 2 more; 1 of 2 tasks reused"));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_line_reuses_one_equal_line_and_each_result_is_used_once(
        earlier in prop::collection::vec("[a-d]", 1..12),
        lines in prop::collection::vec("[a-d]", 1..12),
    ) {
        let pairs = reused(&map("{item}", &earlier), &map("{item}", &lines));
        let mut unused = Vec::from_iter(earlier.iter().map(Some));
        for (index, from) in &pairs {
            prop_assert_eq!(unused[*from as usize].take(), Some(&lines[*index as usize]));
        }
        for (index, line) in (0..).zip(&lines) {
            let is_reused = pairs.iter().any(|pair| pair.0 == index);
            prop_assert!(is_reused || !unused.contains(&Some(line)));
        }
    }

    #[test]
    fn commands_and_variables_are_equal_only_if_their_texts_are(
        commands in prop::array::uniform2(prop::collection::vec("[a ,\"]{0,2}", 1..3)),
        variables in prop::array::uniform2(prop::collection::btree_map("[AB]", "[a=]{0,1}", 0..2)),
    ) {
        let [one, other] = [0, 1].map(|n| JobSpec {
            work: Work::Array { command: commands[n].clone(), count: 1 },
            env: variables[n].clone(),
            ..spec(JOB, "")
        });
        prop_assert_eq!(KeyParts::of(&one) == KeyParts::of(&other), one == other);
        prop_assert_eq!(reused(&one, &other).len(), usize::from(one == other));
    }
}
