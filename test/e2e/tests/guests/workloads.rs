//! Tests `kind: microvm` workloads, each in its own network namespace.

use prism_test_kit::{every_test, long, needs};

use super::microvm_script;
use crate::attachments::{AS_ROOT, AS_USER, on_machine_as};
use crate::services::{HELPERS, SHUTDOWN};

every_test!(needs(curl, iproute2, openssl));

fn with_service(account: &str, lines: &str) {
    let lines = [HELPERS, include_str!("service.sh"), lines, SHUTDOWN].concat();
    let world = include_str!("../attachments/world.sh");
    on_machine_as(account, world, &microvm_script(&lines));
}

const DAEMON_CRASH: &str = include_str!("daemon-crash.sh");

#[test]
#[long]
fn a_service_survives_a_daemon_crash() {
    with_service(AS_ROOT, DAEMON_CRASH);
}

#[test]
fn an_ordinary_accounts_service_survives_a_daemon_crash() {
    with_service(AS_USER, DAEMON_CRASH);
}

#[test]
#[long]
#[needs(procps)]
fn a_service_restarts_after_its_monitor_is_killed() {
    with_service(
        AS_ROOT,
        r#"descendants() { local child; for child in $(pgrep -P "$1"); do echo $child; descendants $child; done; }
supervisor=$(pgrep -of "supervise $PWD/s1/")
kill -9 $(ps -o pid=,comm= $(descendants $supervisor) | awk '/qemu/ { print $1 }')
soon has instances.0.restarts 1; soon serves v1; says qemu get instances.0.last_exit.message"#,
    );
}

#[test]
#[long]
fn an_update_can_switch_to_a_health_command_in_the_guest() {
    with_service(
        AS_ROOT,
        r#"sed -i 's|http: /healthy, port: 8000|command: test ! -e /dev/shm/sick|' web.yaml
wl apply web.yaml; has revision 2; serves v1
in_web 'touch /dev/shm/sick'; soon has instances.0.restarts 1; soon serves v1"#,
    );
}

#[test]
#[long]
fn forks_have_their_own_identity_and_reach_services() {
    with_service(
        AS_ROOT,
        r#"create_box --service web; guest box 'wget -qO- web:8000'; forks=$(sb fork box --count 2)
for identity in hostname 'cat /etc/machine-id' 'cat /sys/class/net/eth0/address'; do
    same "$identity $(distinct "$identity" box $forks)" "$identity 3"
done
for sandbox in box $forks; do same "$(guest $sandbox 'wget -qO- web:8000')" v1; done"#,
    );
}

#[test]
#[long]
fn an_update_must_listen_on_the_guests_undeclared_port() {
    with_service(
        AS_ROOT,
        r#"sed -i 's/^health:.*/ports: all/; s/exec httpd/httpd -p 9000; &/' web.yaml; wl apply web.yaml
sed -i 's/httpd -p 9000; //' web.yaml; wl apply web.yaml --detach
soon says 'no connections on port 9000' wl get web"#,
    );
}

#[test]
#[long]
fn a_shutdown_waits_for_a_guest_and_keeps_its_dependency() {
    with_service(
        AS_ROOT,
        r#"wl apply - << 'END'
workload: app
kind: microvm
image: busybox
command: trap 'sleep 12; wget -qO- web:8000 > /site/saved; exit' TERM; touch /site/up; while :; do sleep 1; done
resources: {cpu: 0.5, memory: 128Mi}
volumes: ["site:/site"]
depends_on: [web]
grace: 2m
END
soon rm site/up; power_off s1; same "$(< site/saved)" v1; rm site/saved
serve s1; soon serves v1; soon rm site/up; halt s1; kill "$(cut -d ' ' -f 1 s1/data/supervisor/supervisor.lock)"
soon test ! -e s1/data/supervisor/supervisor.sock; same "$(< site/saved)" v1; serve s1"#,
    );
}

#[test]
#[long]
fn a_guest_calls_a_model_api_with_a_key_that_it_cannot_read() {
    with_service(
        AS_ROOT,
        r#"sb create --name box --memory 256Mi --model-api openai=https://good.test/v1,secret=key
sb create --name small --image busybox --memory 128Mi --model-api openai=http://good.test/v1,secret=key; : > served
guest box 'curl -fsS $OPENAI_BASE_URL/models'; guest "$(sb fork small)" 'wget -qO- $OPENAI_BASE_URL/models'
same "$(uniq -c served | xargs)" '2 good.test Bearer open-sesame'
guest box '{ env; grep -rsa open- /run /tmp /dev/shm /etc/ssl || true; } | rev' > seen
grep -qa msirp-yb-dedda seen; ends 1 grep -a emases seen"#,
    );
}
