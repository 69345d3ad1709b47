//! Tests running Compose stacks on both engines.

use prism_driver_kit::docker::DockerEngine;
use prism_e2e::TestEnv;
use prism_test_kit::{every_test, long, needs};

use crate::attachments::{AS_ROOT, AS_USER};
use crate::docker::{NO_DOCKER_LEFTOVERS, bash_beside, engine_with_registry};
use crate::services::{HELPERS, SHUTDOWN, THREE_NODES, run_as, run_as_both};

every_test!(group(stacks), needs(namespaces));

/// Starts a server with the image `tiny`.
pub(crate) const TINY_IMAGE: &str = concat!(
    include_str!("host_image.sh"),
    include_str!("stacks/binds.sh")
);
const EXAMPLE: &str = include_str!("stacks/example.sh");
const REMOVE: &str =
    "\nstack down --volumes; soon lacks guestbook prismctl volume ls; lacks guestbook wl ls\n";

pub(crate) fn run_with_docker(engine: &DockerEngine, lines: &str) {
    let start = "export PRISM_DOCKER_HOST=$DOCKER_HOST; start_server\n";
    let script = [HELPERS, start, lines, NO_DOCKER_LEFTOVERS, SHUTDOWN].concat();
    bash_beside(engine, &TestEnv::new(), &script);
}

#[test]
fn services_reach_each_other_and_keep_their_volumes_across_down_and_up() {
    run_as_both(include_str!("stacks/two-services.sh"));
}

#[test]
#[needs(root, stack_example)]
fn the_example_keeps_its_data_on_prisms_engine() {
    run_as(
        AS_ROOT,
        &["engine=prism; start_server\n", EXAMPLE, REMOVE].concat(),
    );
}

/// The account has no subordinate IDs, so programs must run as root inside, which PostgreSQL refuses.
#[test]
#[long]
#[needs(root, stack_example)]
fn an_ordinary_accounts_stack_keeps_its_data() {
    run_as(
        AS_USER,
        r#"start_server; stack/build-images.sh; prismctl image load images/redis.tar --timeout 2m
cat > compose.yaml << 'END'
services:
  redis: {extends: {file: stack/compose.yaml, service: redis}, user: root, ports: ["6379:6379"]}
  count:
    image: guestbook-redis
    user: root
    command: redis-cli -e -h redis incr starts
    depends_on: {redis: {condition: service_healthy}}
volumes: {redis: {}}
END
for starts in 1 2; do
    prismctl stack up; same "$(redis-cli get starts)" $starts
    soon says "Z \[count\] $starts$" prismctl stack logs --since 1h --timestamps
    same "$(prismctl stack logs --grep '^[12]$')" "[count] $starts"; lacks . prismctl stack logs --until 1h
    prismctl stack down
done"#,
    );
}

#[test]
#[long]
#[needs(docker, stack_example)]
fn the_example_keeps_its_data_on_docker() {
    let prepare = "engine=docker; cp -r \"$repo/examples/stack\" .\n";
    run_with_docker(&DockerEngine::start(), &[prepare, EXAMPLE, REMOVE].concat());
}

#[test]
#[long]
#[needs(iptables, stack_example)]
fn the_example_keeps_its_data_across_three_nodes() {
    let place = "engine=prism; cat > stack/compose.override.yaml << END
x-prism: {placement: any}
services:
  web: {x-prism: {constraints: {node.name: w2}}}
  app: {x-prism: {constraints: {node.name: w1}}}
  db: {x-prism: {constraints: {node.name: w2}}}
  redis: {x-prism: {constraints: {node.name: s1}}}
END
";
    let check = r#"for pair in app:w1 db:w2 redis:s1; do says "RUNNING .* ${pair#*:} " wl get guestbook-${pair%:*}; done
for node in w1 w2; do says HELLO at $node http-request -f 127.0.0.1:8080; done"#;
    run_as(
        AS_ROOT,
        &[THREE_NODES, place, EXAMPLE, check, REMOVE].concat(),
    );
}

#[test]
#[needs(docker)]
fn containers_have_the_same_rights_on_both_engines() {
    run_with_docker(&engine_with_registry(), include_str!("stacks/rights.sh"));
}

#[test]
#[needs(docker)]
fn a_short_name_stays_within_its_stack() {
    run_with_docker(
        &engine_with_registry(),
        r#"cat > compose.yaml << 'END'
x-base: &base {image: $busybox, stop_grace_period: 1s}
services:
  app: {<<: *base, command: sleep 900}
  db: {<<: *base, command: sh -c "echo $COMPOSE_PROJECT_NAME > /tmp/index.html; exec httpd -f -p 80 -h /tmp"}
END
prismctl stack up -p one --engine prism; prismctl stack up -p two --engine docker
request() { wl exec $1-app -- timeout 30 wget -qO- http://$2/; }
for pair in one:two two:one; do
    own=${pair%:*} other=${pair#*:}
    same "$(request $own db)" $own
    fails 'bad address' request $own $other-db.default.prism.internal
    fails wget: request $own "$(wl get $other-db -o json | field address)"
done
prismctl stack down one; prismctl stack down two
"#,
    );
}

/// The exit status is 0 and there is no restart policy, so only the recorded cause brings the services back.
#[test]
#[long]
#[needs(docker)]
fn a_shutdown_stops_docker_services_in_order_and_they_return() {
    run_with_docker(
        &engine_with_registry(),
        r#"mkdir -m 777 notes; cat > compose.yaml << END
x-base: &base {image: $busybox, volumes: ["$PWD/notes:/notes"], stop_grace_period: 60s}
services:
  db: {<<: *base, init: true, command: sh -c "echo saved > /tmp/index.html; exec httpd -f -p 80 -h /tmp"}
  app:
    <<: *base
    depends_on: [db]
    command: [sh, -c, 'trap "sleep 6; wget -qO- db >> /notes/log; exit 0" TERM; while :; do sleep 0.2; done']
END
serves() { soon wl exec shop-app -- timeout 5 wget -qO- db; }
saves() { same "$(grep -c saved notes/log)" $1; }
prismctl stack up -p shop --engine docker; serves
power_off s1; saves 1; start s1 dev --api=127.0.0.1:0; serves
halt s1; saves 2; start s1 dev --api=127.0.0.1:0; serves
prismctl stack down shop; saves 3
"#,
    );
}

#[test]
#[long]
#[needs(docker)]
fn an_update_must_listen_on_an_unpublished_port_on_both_engines() {
    run_with_docker(
        &engine_with_registry(),
        r#"up() {
    echo "services: {db: {image: $busybox, stop_grace_period: 1s, volumes: [/data], command: sh -c '$1'}}" > compose.yaml
    prismctl stack up -p shop --engine $engine
}
for engine in prism docker; do
    up 'exec httpd -f -p 80'
    fails 'rolled back' up 'sleep 3; exit 1'
    up 'exec httpd -f -p 81'
    prismctl stack down shop --volumes
done
"#,
    );
}

#[test]
#[long]
#[needs(docker)]
fn a_deploy_names_the_migration_that_it_waits_for() {
    run_with_docker(
        &engine_with_registry(),
        r#"cat > compose.yaml << 'END'
name: shop
x-base: &base {image: $busybox, stop_grace_period: 1s, volumes: ["data:/data"], environment: [V]}
services:
  app: {<<: *base, command: sleep 900, depends_on: {migrate: {condition: service_completed_successfully}}}
  migrate: {<<: *base, command: sh -c "echo begin $V >> /data/log; until test -e /data/go; do sleep 1; done; echo end $V >> /data/log"}
volumes: {data: {}}
END
V=1 prismctl stack up --detach; soon wl exec shop-migrate -- test -e /data/log
V=2 prismctl stack up 2> progress & deploy=$!
soon grep 'migration in revision 1 of shop-migrate' progress
# The migration's exit can end the command.
wl exec shop-migrate -- touch /data/go || true
wait $deploy; same "$(wl exec shop-app -- cat /data/log | xargs)" 'begin 1 end 1 begin 2 end 2'
prismctl stack down --volumes
"#,
    );
}

#[test]
#[long]
#[needs(root, curl, gitea)]
fn a_push_to_gitea_deploys_with_either_content_type() {
    const GITEA: &str = "/opt/prism-test/servers/bin/gitea";
    let lines = include_str!("stacks/gitea.sh");
    // Gitea refuses to run as root.
    run_as(AS_USER, &format!("gitea={GITEA}\n{TINY_IMAGE}{lines}"));
}

#[test]
#[long]
#[needs(root, curl, stack_example)]
fn a_team_serves_the_example_with_https_and_no_rights() {
    run_as(AS_ROOT, include_str!("stacks/team.sh"));
}
