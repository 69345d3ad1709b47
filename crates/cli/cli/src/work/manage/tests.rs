//! Tests the choice of a subject, and the table of subcommands.

use prism_api::WorkType;

use super::plan::{self, Flag, Verb};
use super::subject::{Activity, Candidates, Subject, SubjectKind, SubjectPart};
use crate::cli::Cli;
use crate::exit::Failure;

const VERBS: [Verb; 6] = [
    Verb::Get,
    Verb::Rm,
    Verb::Stop,
    Verb::Start,
    Verb::Restart,
    Verb::Rollback,
];

/// Reads `KIND/NAME`, followed by any of `paused`, `cancelling`, `finished` and `local`.
fn subject(text: &str) -> Subject {
    let (kind, name) = SubjectKind::split(text.split(' ').next().unwrap(), None);
    let mut subject = Subject::new(kind.unwrap(), name);
    subject.activity = match (text.contains("paused"), text.contains("finished")) {
        (true, _) => Activity::Paused,
        (_, true) => Activity::Finished,
        _ if text.contains("cancelling") => Activity::Cancelling,
        _ => Activity::Running,
    };
    subject.is_local = text.contains("local");
    subject.workloads = ["", "-postgres", "-worker"]
        .map(|it| format!("{name}{it}"))
        .into();
    if let Some((stack, service)) = name.split_once('/').filter(|_| subject.is(WorkType::Stack)) {
        subject.part = Some(SubjectPart::Service {
            name: service.to_owned(),
            workload: format!("{stack}-{service}"),
        });
    }
    subject
}

fn lines(verb: Verb, text: &str) -> String {
    let steps = plan::steps(verb, &subject(text)).unwrap();
    let lines = steps.iter().map(|step| {
        let line = step.command_line(&[]);
        let words = line.iter().skip(1).map(|it| it.to_str().unwrap());
        Vec::from_iter(words.filter(|it| *it != "--")).join(" ")
    });
    Vec::from_iter(lines).join("; ")
}

fn choose(verb: Verb, found: &[&str], is_incomplete: bool) -> Result<String, Failure> {
    let found = found.iter().copied().map(subject).collect();
    let chosen = Candidates {
        found,
        is_incomplete,
    }
    .choose(verb, "a")?;
    Ok(chosen.unwrap().0.label())
}

#[test]
fn every_verb_runs_a_valid_subcommand_or_names_another() {
    let kinds = WorkType::ALL
        .iter()
        .map(|it| it.as_str())
        .chain(["app", "type"]);
    let names = kinds
        .map(|kind| format!("{kind}/a"))
        .chain(["stack/a/b".to_owned()]);
    let states =
        names.flat_map(|name| ["", " paused", " finished"].map(|it| format!("{name}{it}")));
    let mut checked = std::collections::BTreeSet::new();
    for (text, verb) in states.flat_map(|text| VERBS.map(|verb| (text.clone(), verb))) {
        let steps = plan::steps(verb, &subject(&text)).unwrap_or_else(|refusal| {
            assert!(refusal.to_string().contains("\n  next: "), "{refusal}");
            Vec::new()
        });
        for step in steps {
            // `--detach` conflicts with `--time-limit`.
            for skipped in [Flag::Detach, Flag::TimeLimit] {
                let flags = step.flags.iter().filter(|it| **it != skipped);
                let value =
                    |flag| matches!(flag, Flag::To | Flag::TimeLimit).then(|| "1".to_owned());
                let line = step.command_line(&Vec::from_iter(flags.map(|it| (*it, value(*it)))));
                if checked.insert(line.clone()) {
                    Cli::read(&line).unwrap_or_else(|e| panic!("{line:?}: {e}"));
                }
            }
        }
    }
}

#[test]
fn the_state_and_kind_select_the_subcommand() {
    for (verb, text, expected) in [
        (Verb::Stop, "job/a", "job cancel a"),
        (Verb::Stop, "job/a finished", ""),
        (Verb::Start, "job/a", ""),
        (Verb::Start, "job/a cancelling", "job retry a"),
        (Verb::Start, "sweep/a paused", "sweep resume a"),
        (Verb::Start, "job/a finished", "job retry a"),
        (Verb::Stop, "agent/chat/ada", "agent pause chat/ada"),
        (Verb::Start, "sandbox/a paused", "sandbox resume a"),
        (
            Verb::Restart,
            "sandbox/a",
            "sandbox stop a; sandbox start a",
        ),
        (Verb::Rm, "stack/a", "stack down a"),
        (Verb::Stop, "stack/a/db", "stack stop --project-name=a db"),
        (Verb::Rollback, "stack/a/db", "workload rollback a-db"),
        (Verb::Rm, "type/a", "agent undeploy a"),
        (
            Verb::Stop,
            "app/a",
            "workload stop a; workload stop a-worker; workload stop a-postgres",
        ),
        (
            Verb::Start,
            "app/a",
            "workload start a-postgres; workload start a; workload start a-worker",
        ),
        (
            Verb::Restart,
            "app/a",
            "workload restart a; workload restart a-worker",
        ),
    ] {
        assert_eq!(lines(verb, text), expected, "{verb:?} {text}");
    }
}

#[test]
fn a_service_never_selects_its_whole_stack() {
    assert!(plan::steps(Verb::Rm, &subject("stack/a/db")).is_err());
    let unchecked = Subject::new(SubjectKind::Work(WorkType::Stack), "a/db");
    assert!(
        VERBS
            .iter()
            .all(|verb| plan::steps(*verb, &unchecked).is_err())
    );
}

#[test]
fn every_stop_that_cancels_has_a_notice() {
    for kind in WorkType::ALL {
        let text = format!("{kind}/a");
        let has_notice = plan::cancellation_notice(&subject(&text)).is_some();
        assert_eq!(
            has_notice,
            lines(Verb::Stop, &text).contains("cancel"),
            "{kind}"
        );
    }
}

#[test]
fn a_change_never_guesses_among_kinds() {
    for found in [
        ["workload/a", "job/a finished"],
        ["schedule/a", "job/a finished"],
        ["agent/a", "type/a"],
        ["job/a", "job/a local"],
    ] {
        for verb in &VERBS[1..] {
            assert!(choose(*verb, &found, false).is_err(), "{verb:?} {found:?}");
        }
    }
}

#[test]
fn a_forbidden_lookup_refuses_only_changes() {
    assert!(choose(Verb::Get, &["workload/a"], true).is_ok());
    let refusal = choose(Verb::Rm, &["workload/a"], true).unwrap_err();
    assert!(
        refusal.to_string().contains("prismctl rm workload/a"),
        "{refusal}"
    );
}

#[test]
fn the_build_of_an_app_matters_only_while_it_can_be_stopped() {
    assert_eq!(
        choose(Verb::Rm, &["app/a", "build/a"], false).unwrap(),
        "app a"
    );
    assert_eq!(
        choose(Verb::Stop, &["app/a", "build/a finished"], false).unwrap(),
        "app a"
    );
    assert!(choose(Verb::Stop, &["app/a", "build/a"], false).is_err());
}

#[test]
fn a_subcommand_keeps_its_own_kind() {
    let agent = SubjectKind::named("agent");
    assert_eq!(SubjectKind::split("app/ada", agent), (agent, "app/ada"));
    assert_eq!(
        SubjectKind::split("agent/app/ada", None),
        (agent, "app/ada")
    );
}
