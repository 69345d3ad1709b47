//! Tests building the services of a stack from local files and from Git.

use prism_test_kit::{every_test, long, needs};

use crate::attachments::AS_ROOT;
use crate::docker::engine_with_registry;
use crate::services::run_as;
use crate::stacks::{TINY_IMAGE, run_with_docker};

every_test!(group(stacks), needs(namespaces, tun));

const PROJECT: &str = include_str!("stacks/builds.sh");

fn run(lines: &str) {
    let setup = "export DOCKER_HOST=unix://$PWD/absent; base=tiny\n";
    run_as(AS_ROOT, &[setup, TINY_IMAGE, PROJECT, lines].concat());
}

#[test]
fn only_a_changed_and_successful_build_replaces_a_service() {
    run(r"for up in from_files from_git; do
    commit $up 'RUN touch /built'; $up; runs $up; says unchanged $up
    commit broken 'RUN exit 3'; fails Dockerfile:4 $up; runs $up
    prismctl stack down shop --volumes
done");
}

#[test]
#[long]
#[needs(root)]
fn a_service_runs_its_image_only_until_it_has_been_built() {
    run(r#"echo '    image: tiny' >> shop/compose.yaml
unsupported='RUN --network=host true'
commit one "$unsupported"; says 'Dockerfile:4.*using the image tiny' from_git
commit two; from_git; runs two
commit three "$unsupported"; fails 'to replace the built image' from_git; runs two"#);
}

/// The older build waits until the test ends its `sleep`.
#[test]
fn an_older_commit_that_finishes_last_is_not_deployed() {
    run(
        r#"commit old "RUN sleep 900$$; true"; from_git > older & older=$!
soon find-pids -x "sleep 900$$"; step=$(find-pids -x "sleep 900$$")
# With an identical request, the second command would join the first.
commit new; from_git --engine prism; kill "$step"
wait $older || says 'was being prepared' cat older
runs new"#,
    );
}

#[test]
#[long]
#[needs(root)]
fn an_interrupt_cancels_the_build() {
    run(
        r"commit slow 'RUN sleep 900'; (cd shop; exec prismctl stack up 2> ../progress) & up=$!
soon grep 'RUN sleep' progress; kill $up
if wait $up; then same success 'an interruption'; fi
says CANCELLED prismctl build ls",
    );
}

#[test]
#[long]
#[needs(docker)]
fn docker_builds_only_the_services_that_need_it() {
    let lines = r#"export DOCKER_BUILDKIT=0
printf 'FROM %s\nENV MADE=here\n' "$busybox" | docker build -q -t "$registry/unpublished" -
for up in from_files from_git; do
    base=$busybox; commit cluster; lacks 'with Docker' $up --engine docker; runs cluster
    prismctl stack down shop --volumes
    base=$registry/unpublished; commit docker; says 'with Docker' $up --engine prism; runs docker
    prismctl stack down shop --volumes
done
sed -i 's/context: .,/& x-prism: {builder: docker},/' shop/compose.yaml
base=$busybox; commit chosen; says 'selects Docker' from_files; runs chosen
prismctl stack down shop --volumes
"#;
    run_with_docker(&engine_with_registry(), &[PROJECT, lines].concat());
}
