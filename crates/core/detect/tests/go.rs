//! Tests Go modules.

use prism_detect::DetectOptions;

use crate::{EXPRESS, GO_MOD, GO_SERVER, assert_in_order, recipe, recipe_with, refusal};

#[test]
fn a_module_is_built_and_runs_without_its_compiler() {
    assert_in_order(
        &recipe(&[GO_MOD, EXPRESS, ("main.go", GO_SERVER)]),
        &[
            "FROM golang:1.26-",
            "-o bin/ .\n",
            "FROM debian:",
            "EXPOSE 8080",
            "exec bin/shop",
        ],
    );
}

#[test]
fn a_chosen_base_also_runs_the_program() {
    let options = DetectOptions {
        base: Some("host"),
        ..DetectOptions::default()
    };
    let recipe = recipe_with(&[GO_MOD, ("main.go", GO_SERVER)], options);
    assert_eq!(recipe.dockerfile.matches("FROM ").count(), 1);
}

#[test]
fn a_newer_toolchain_selects_its_image() {
    let manifest = ("go.mod", "module a\ngo 1.27.1\ntoolchain go1.30.2\n");
    assert_in_order(
        &recipe(&[manifest, ("main.go", GO_SERVER)]),
        &["FROM golang:1.30-"],
    );
}

#[test]
fn the_program_that_listens_is_the_server() {
    let recipe = recipe(&[
        GO_MOD,
        (
            "gen.go",
            "//go:build ignore\n\npackage main // ListenAndServe",
        ),
        ("cmd/migrate/main.go", "package main"),
        (
            "cmd/site/main.go",
            "package main\nhttp.ListenAndServe(\":3000\", nil)",
        ),
        ("examples/a/main.go", GO_SERVER),
        ("other/go.mod", ""),
        ("other/main.go", GO_SERVER),
    ]);
    assert_in_order(
        &recipe,
        &["-o bin/ ./cmd/site\n", "EXPOSE 3000", "exec bin/site"],
    );
}

#[test]
fn the_programs_of_the_procfile_are_built() {
    let recipe = recipe(&[
        GO_MOD,
        ("cmd/a/main.go", GO_SERVER),
        ("cmd/b/main.go", GO_SERVER),
        ("cmd/c/main.go", "package main"),
        ("Procfile", "web: bin/b\nrelease: c up"),
    ]);
    assert_in_order(&recipe, &["-o bin/ ./cmd/b ./cmd/c\n"]);
}

#[test]
fn two_servers_need_a_choice() {
    let error = refusal(&[
        GO_MOD,
        ("cmd/a/main.go", GO_SERVER),
        ("cmd/b/main.go", GO_SERVER),
    ]);
    assert!(error.contains("--command bin/a"), "{error}");
}
