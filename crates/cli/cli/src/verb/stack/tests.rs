//! Tests of the parts of `stack` that need no server.

use std::fs;
use std::time::Duration;

use clap::Parser;
use prism_api::{Described, ServiceView, StackApplied, StackView};
use prism_compose::LoadOptions;
use prism_types::{RolloutPhase, WorkloadReason};
use tempfile::TempDir;

use super::binds::ScannedBind;
use super::wait::PendingServices;
use super::*;
use crate::cli::{Cli, Command};
use crate::verb::workload::fixtures::workload;

const WEB: &str = "services:\n  web:\n    image: nginx:${TAG:-1}\n";

fn parse(line: &str) -> StackArgs {
    let words = ["prismctl", "stack"].into_iter().chain(line.split(' '));
    match Cli::try_parse_from(words).unwrap().command {
        Command::Stack(args) => *args,
        other => panic!("{other:?}"),
    }
}

fn directory(files: &[(&str, &str)]) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    for (path, text) in files {
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    root
}

#[test]
fn flags_before_and_after_the_subcommand_are_merged_in_order() {
    let args = parse("-f a.yaml -p shop config -f b.yaml");
    let StackCommand::Config(later) = args.command else {
        panic!("not config")
    };
    let merged = args.project.merged(later);
    assert_eq!(merged.files, ["a.yaml", "b.yaml"]);
    assert_eq!(merged.project_name.as_deref(), Some("shop"));
}

#[test]
fn the_short_flag_of_logs_follows_unless_it_names_a_file() {
    for line in [
        "logs -f",
        "logs -f web",
        "logs -f a.yml -f",
        "-f a.yml logs -f",
    ] {
        assert!(parse(line).follows(), "{line}");
    }
    assert!(!parse("logs -f a.yml web").follows());
}

#[test]
fn the_name_is_that_of_the_compose_files_directory() {
    let root = directory(&[
        ("My Shop/compose.yaml", WEB),
        ("My Shop/src/a", ""),
        ("other/.env", "COMPOSE_FILE='../My Shop/compose.yaml'"),
    ]);
    for start in ["My Shop", "My Shop/src", "other"] {
        let project = LocalProject::find(&root.path().join(start), LoadOptions::default()).unwrap();
        assert_eq!(project.compose.name, "myshop", "{start}");
    }
}

#[test]
fn only_variables_that_the_files_use_are_sent() {
    let root = directory(&[("compose.yaml", WEB)]);
    let env = [
        ("TAG".into(), "2".into()),
        ("PRISM_TOKEN".into(), "x".into()),
    ]
    .into();
    let project = LocalProject::find(
        root.path(),
        LoadOptions {
            env,
            ..LoadOptions::default()
        },
    )
    .unwrap();
    let sent = request::loader_fields("shop", &project.options)
        .env
        .unwrap();
    assert_eq!(Vec::from_iter(sent.into_keys()), ["TAG"]);
}

#[test]
fn a_secret_file_is_sent_beside_its_compose_file() {
    let text = format!("{WEB}    secrets: [key]\nsecrets:\n  key:\n    file: ./key\n");
    let root = directory(&[
        ("app/compose.yaml", &text),
        ("app/key", "a"),
        ("app/other", ""),
    ]);
    let options = LoadOptions {
        files: vec!["app/compose.yaml".into()],
        ..LoadOptions::default()
    };
    let project = LocalProject::find(root.path(), options).unwrap();
    let secrets = request::read_secrets(&project, &prism_stack::inputs(&project.compose)).unwrap();
    let sent = request::encode_files(&project, &secrets);
    assert_eq!(
        Vec::from_iter(sent.into_keys()),
        ["app/compose.yaml", "app/key"]
    );
}

#[test]
fn a_local_env_file_keeps_a_quoted_dollar_sign() {
    let root = directory(&[("prod.env", "PASSWORD='a$b'\n")]);
    let paths = [root.path().join("prod.env").display().to_string()];
    let read = |paths: &[String]| git::read_env_files(paths, &Default::default()).unwrap();
    assert_eq!(read(&paths)["PASSWORD"], "a$b");
    assert!(read(&[]).is_empty());
}

#[test]
fn a_bind_includes_ignored_files_and_reports_sockets() {
    let root = directory(&[
        (".gitignore", "*"),
        (".prismignore", "*"),
        (".git/HEAD", ""),
        ("a", ""),
    ]);
    let _socket = std::os::unix::net::UnixListener::bind(root.path().join("db.sock")).unwrap();
    let (out, notes) = CliOutput::stdio(Format::Table, false).with_deferred_notes();
    assert_eq!(
        ScannedBind::read(root.path(), &out)
            .unwrap()
            .manifest
            .files()
            .count(),
        4
    );
    assert!(notes.try_recv().unwrap().contains("db.sock"));
}

#[test]
fn an_import_refuses_a_pipe_by_name() {
    let root = directory(&[("a", "")]);
    rustix::fs::mkfifoat(
        rustix::fs::CWD,
        root.path().join("queue"),
        rustix::fs::Mode::RUSR,
    )
    .unwrap();
    let (out, _notes) = CliOutput::stdio(Format::Table, false).with_deferred_notes();
    let scanned = ScannedBind::read(root.path(), &out).unwrap();
    assert!(
        scanned
            .check_importable()
            .unwrap_err()
            .to_string()
            .contains("queue")
    );
}

#[test]
fn the_urls_of_one_repository_have_one_identifier() {
    let id = |url: &str| super::origin::identifier(url, ".").unwrap();
    let plain = id("https://git.example/team/app");
    assert_eq!(id("git@git.example:team/app.git"), plain);
    assert_eq!(id("https://ci:token@git.example:8443/team/app.git/"), plain);
    assert_ne!(id("https://git.example/other/app"), plain);
}

#[test]
fn touching_a_mounted_file_keeps_its_tree() {
    let root = directory(&[("nginx.conf", "a")]);
    let (path, out) = (
        root.path().join("nginx.conf"),
        CliOutput::stdio(Format::Table, false),
    );
    let before = ScannedBind::read(&path, &out).unwrap();
    fs::File::open(&path)
        .unwrap()
        .set_modified(std::time::UNIX_EPOCH + Duration::from_secs(9))
        .unwrap();
    assert_eq!(
        ScannedBind::read(&path, &out).unwrap().manifest,
        before.manifest
    );
    assert_eq!(before.file.as_deref(), Some("nginx.conf"));
}

fn stack(app: RolloutPhase, db: RolloutPhase) -> StackView {
    let service = |(name, phase): (&str, _)| {
        let workload = workload(1, phase);
        ServiceView {
            name: name.to_owned(),
            status: workload.status,
            workload,
            one_off: None,
            ..ServiceView::sample()
        }
    };
    StackView {
        services: [("app", app), ("db", db)].map(service).into(),
        ..StackView::sample()
    }
}

fn pending() -> PendingServices {
    PendingServices::of(&StackApplied {
        changed: true,
        services: Vec::new(),
        stack: stack(RolloutPhase::Rolling, RolloutPhase::Rolling),
        ..StackApplied::sample()
    })
}

#[test]
fn the_wait_ends_with_the_last_service() {
    let mut pending = pending();
    for (app, left) in [(RolloutPhase::Rolling, 1), (RolloutPhase::Complete, 0)] {
        assert!(
            pending
                .evaluate(&stack(app, RolloutPhase::Complete), Duration::ZERO)
                .is_none()
        );
        assert_eq!(pending.0.len(), left);
    }
}

#[test]
fn a_failed_dependency_is_reported_instead_of_its_dependent() {
    let mut view = stack(RolloutPhase::Failed, RolloutPhase::Failed);
    let failure = view.services[0].workload.rollout.failure.as_mut();
    failure.unwrap().reason = WorkloadReason::DependencyFailed;
    assert_eq!(
        pending()
            .evaluate(&view, Duration::ZERO)
            .unwrap()
            .service
            .name,
        "db"
    );
}

#[test]
fn local_variables_are_sent_without_changing_their_values() {
    let values =
        std::collections::BTreeMap::from([("A".to_owned(), " $b \\$ \"'\r\n #\\".to_owned())]);
    let root = directory(&[("sent.env", prism_compose::env_file_text(&values).as_str())]);
    let paths = [root.path().join("sent.env").display().to_string()];
    assert_eq!(
        git::read_env_files(&paths, &Default::default()).unwrap(),
        values
    );
}

fn import_warnings(root: &TempDir) -> String {
    let (out, _notes) = CliOutput::stdio(Format::Table, false).with_deferred_notes();
    let scanned = ScannedBind::read(root.path(), &out).unwrap();
    scanned.import_warnings().unwrap().concat()
}

#[test]
fn an_import_warns_of_hard_links() {
    let root = directory(&[("a", "")]);
    assert!(!import_warnings(&root).contains("hard links"));
    fs::hard_link(root.path().join("a"), root.path().join("b")).unwrap();
    assert!(import_warnings(&root).contains("hard links"));
}

#[test]
fn an_import_warns_of_extended_attributes_where_they_exist() {
    let (root, flags) = (directory(&[("a", "")]), rustix::fs::XattrFlags::empty());
    let is_set = rustix::fs::setxattr(root.path().join("a"), "user.tag", b"1", flags).is_ok();
    assert_eq!(import_warnings(&root).contains("attributes"), is_set);
}

#[test]
fn a_crash_after_a_completed_rollout_is_a_failure() {
    let mut view = stack(RolloutPhase::Complete, RolloutPhase::Complete);
    view.services[0].workload.instances[0].status = prism_api::ReplicaState::Failed;
    assert!(super::wait::late_failure(&view.services[0]).is_some());
    assert!(super::wait::late_failure(&view.services[1]).is_none());
}
