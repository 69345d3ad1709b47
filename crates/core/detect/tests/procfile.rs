//! Tests the Procfile's syntax, and projects without a web server.

use prism_detect::{BuildRecipe, with_dockerfile};

use crate::{EXPRESS, FLASK, GO_MOD, GO_SERVER, MemoryFiles, assert_in_order, recipe, refusal};

fn parsed(text: &str) -> BuildRecipe {
    with_dockerfile(&MemoryFiles(&[("Procfile", text)])).unwrap()
}

fn processes(recipe: &BuildRecipe) -> Vec<String> {
    let lines = recipe.processes.iter();
    lines
        .map(|(name, command)| format!("{name}={command}"))
        .collect()
}

#[test]
fn a_procfile_sets_the_start_release_and_other_commands() {
    let recipe = recipe(&[FLASK, ("Procfile", "web: a && b\nrelease: c\nworker: d")]);
    assert_in_order(&recipe, &[r#"["sh","-c","a && b"]"#]);
    assert_eq!(recipe.release.as_deref(), Some("c"));
    assert_eq!(processes(&recipe), ["worker=d"]);
}

#[test]
fn line_ends_comments_and_continuations_do_not_change_a_command() {
    for text in [
        "\u{feff}worker: run a:b\r\n",
        "# clock: tick\rworker:run a:b\r",
        "\n  # note \\\n\tworker :\trun a:b  \n\n",
        "worker: run \\\r\n    a:b\r\n",
    ] {
        let recipe = parsed(text);
        assert_eq!(processes(&recipe), ["worker=run a:b"], "{text:?}");
        assert!(recipe.choices.is_empty(), "{text:?}");
    }
}

#[test]
fn a_line_that_defines_no_process_is_reported() {
    for line in [
        "--bind 0.0.0.0:80",
        "https://a.example",
        "clock:",
        "clock: # off",
        ": a",
        "a b: c",
        "text",
    ] {
        let recipe = parsed(&format!("worker: a\n{line}"));
        assert_eq!(processes(&recipe), ["worker=a"], "{line}");
        assert!(recipe.choices[0].contains("line 2"), "{line}");
    }
}

#[test]
fn the_last_of_two_lines_with_one_name_applies() {
    let recipe = parsed("worker: a\nworker: b");
    assert_eq!(processes(&recipe), ["worker=b"]);
    assert!(recipe.choices[0].contains("earlier `worker`"));
}

#[test]
fn a_dockerfile_is_a_web_server_unless_only_other_processes_are_listed() {
    for (text, expected) in [
        ("", true),
        ("release: a", true),
        ("web: a\nworker: b", true),
        ("worker: b", false),
    ] {
        assert_eq!(parsed(text).has_web, expected, "{text}");
    }
}

#[test]
fn only_a_recognised_server_runs_beside_a_worker() {
    let next = (
        "package.json",
        r#"{"scripts": {"start": "next start"}, "dependencies": {"next": "16"}}"#,
    );
    for (mut files, command, expected) in [
        (vec![EXPRESS, ("index.js", "")], "node index.js", false),
        (vec![("main.py", "import time")], "python main.py", false),
        (
            vec![("bot.py", ""), ("index.html", "")],
            "python bot.py",
            false,
        ),
        (vec![GO_MOD, ("main.go", GO_SERVER)], "bin/shop", false),
        (vec![FLASK], "python jobs.py", true),
        (vec![next], "node jobs.js", true),
        (
            vec![
                GO_MOD,
                ("main.go", GO_SERVER),
                ("cmd/jobs/main.go", "package main"),
            ],
            "jobs",
            true,
        ),
    ] {
        let procfile = format!("worker: {command}");
        files.push(("Procfile", &procfile));
        assert_eq!(recipe(&files).has_web, expected, "{files:?}");
    }
}

#[test]
fn a_built_site_cannot_have_a_worker() {
    let vite = ("package.json", r#"{"scripts": {"build": "vite build"}}"#);
    assert!(refusal(&[vite, ("Procfile", "worker: node a.js")]).contains("`worker`"));
}
