//! Tests the `stack` subcommands that name services.

use prism_test_kit::{every_test, long, needs};

use crate::attachments::AS_ROOT;
use crate::docker::engine_with_registry;
use crate::services::run_as;
use crate::stacks::{TINY_IMAGE, run_with_docker};

every_test!(group(stacks), needs(namespaces, tun));

const PROJECT: &str = include_str!("stacks/shop.sh");

const RUN: &str = include_str!("stacks/shop-run.sh");

fn run(lines: &str) {
    run_as(AS_ROOT, &[TINY_IMAGE, PROJECT, lines].concat());
}

#[test]
fn run_has_the_services_settings_and_leaves_only_its_dependencies() {
    run(RUN);
}

#[test]
#[long]
#[needs(docker)]
fn run_works_on_docker() {
    let engine = "echo 'x-prism: {engine: docker}' >> compose.yaml\n";
    run_with_docker(&engine_with_registry(), &[PROJECT, engine, RUN].concat());
}

#[test]
fn exec_after_a_detached_update_runs_the_new_revision() {
    run(r#"for version in 1 2; do
    VERSION=$version stack up -d --build; same "$(stack exec web sh -c 'echo $VERSION')" $version
    says 'shop-web is RUNNING' prismctl wait shop
done"#);
}

#[test]
fn top_level_commands_reach_the_services_of_the_example() {
    run(
        r#"prismctl example hello-stack; prismctl apply hello-stack; says '^stack  *hello-stack' prismctl ls
soon says 'hello from the web' prismctl logs hello-stack/visitor
says hello prismctl exec hello-stack/web -- cat index.html
fails stack/hello-stack/web prismctl exec hello-stack -- true
stack down hello-stack"#,
    );
}

#[test]
fn up_changes_only_the_named_service() {
    run(
        r#"fails 'no service wbe' stack up wbe; fails 'not running' stack up --no-deps web
stack up web; VERSION=2 stack up db
same "$(stack exec db sh -c 'echo $VERSION') $(stack exec web -- sh -c 'echo $VERSION')" '2 1'"#,
    );
}

#[test]
fn a_rollback_undoes_only_the_latest_deploy() {
    run(
        r#"stack up; VERSION=2 stack up db; VERSION=3 stack up --no-deps web; prismctl rollback shop
same "$(stack exec db sh -c 'echo $VERSION') $(stack exec web -- sh -c 'echo $VERSION')" '2 1'
fails 'name a service' stack rollback"#,
    );
}

#[test]
fn services_stop_in_order_and_return_with_their_files() {
    run(r#"stack up; stack exec web touch /kept
stack stop; stack start web; stack restart web
stack exec web test -e /kept; same "$(stack exec db cat /data/stops | xargs)" 'web db web'"#);
}

#[test]
#[long]
#[needs(root)]
fn a_signal_reaches_the_command_and_the_container_is_removed() {
    run(
        r#"prismctl stack run web sh -c 'trap "exit 9" TERM; echo started; sleep 900 & wait' > printed & client=$!
soon grep -q started printed; kill $client; ends 9 wait $client; lacks web wl ls"#,
    );
}

#[test]
#[long]
#[needs(root)]
fn down_deletes_the_volumes_of_a_stack_that_only_ran_a_command() {
    run(
        "stack run tool; stack run --no-deps web test -e /data/tool; lacks shop-db wl ls
stack down --volumes; soon lacks shop prismctl volume ls",
    );
}
