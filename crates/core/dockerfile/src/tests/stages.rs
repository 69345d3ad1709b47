//! Targets, platforms and triggers.

use super::{build, build_with, last_run};
use crate::{BuildPlan, ErrorKind, ImageConfig, PlanOptions};

const STAGES: &str = "FROM one AS Build\nFROM two AS unused\nRUN --mount=type=ssh,required x\n\
    FROM three\nFROM build AS app\nCOPY --from=2 a b\nRUN --mount=from=four,target=/m x";

fn plan(text: &str) -> BuildPlan {
    BuildPlan::new(text, &PlanOptions::default()).unwrap()
}

fn order(plan: &BuildPlan) -> Vec<usize> {
    plan.stages().iter().map(|stage| stage.index).collect()
}

#[test]
fn unused_stages_are_skipped() {
    let plan = plan(STAGES);
    assert_eq!(order(&plan), [0, 2, 3]);
    assert_eq!(plan.images(), ["four", "one", "three"]);
    assert_eq!(plan.stages()[2].steps, 2);
}

#[test]
fn the_target_names_a_stage() {
    let target = |name: &str| {
        BuildPlan::new(
            STAGES,
            &PlanOptions {
                target: Some(name.to_owned()),
                ..PlanOptions::default()
            },
        )
    };
    assert_eq!(order(&target("BUILD").unwrap()), [0]);
    assert!(
        target("x")
            .unwrap_err()
            .message
            .ends_with("build, unused, app")
    );
}

#[test]
fn the_host_base_is_inherited() {
    assert!(build("FROM host AS a\nFROM a").config.has_host_base());
    assert!(!build("FROM base AS host\nFROM host").config.has_host_base());
}

#[test]
fn only_a_fixed_platform_selects_the_architecture() {
    assert_eq!(
        plan("FROM --platform=$BUILDPLATFORM a").architecture(),
        None
    );
    assert_eq!(
        plan("FROM --platform=linux/arm64/v8 a").architecture(),
        Some("arm64")
    );
}

#[test]
fn the_node_determines_the_platform() {
    let options = PlanOptions {
        architecture: "aarch64".into(),
        ..PlanOptions::default()
    };
    assert_eq!(
        BuildPlan::new("FROM a:$TARGETARCH", &options)
            .unwrap()
            .images(),
        ["a:arm64"]
    );
    assert_eq!(
        BuildPlan::new("FROM --platform=linux/amd64 a", &options)
            .unwrap_err()
            .kind,
        ErrorKind::Unsupported
    );
}

#[test]
fn triggers_run_once_in_the_next_build() {
    let parent = build("ONBUILD RUN <<E\nx\nE");
    assert!(parent.steps.is_empty());
    let image = String::from_utf8(parent.config.to_json(&[], None)).unwrap();
    let child = build_with("FROM parent", &PlanOptions::default(), &image);
    assert!(child.config.on_build.is_empty());
    assert_eq!(last_run(child).command[2], "x\n");
}

#[test]
fn a_parent_stages_trigger_adds_its_sources() {
    assert_eq!(
        order(&plan(
            "FROM a AS files\nFROM b AS parent\nONBUILD COPY --from=files x y\nFROM parent"
        )),
        [1, 0, 2]
    );
}

#[test]
fn an_images_trigger_cannot_read_a_skipped_stage() {
    let base = ImageConfig {
        on_build: vec!["COPY --from=files x y".into()],
        ..ImageConfig::default()
    };
    let error = plan("FROM a AS files\nFROM b")
        .evaluate(1, &base)
        .unwrap_err();
    assert_eq!((error.line, error.kind), (2, ErrorKind::Unsupported));
}
