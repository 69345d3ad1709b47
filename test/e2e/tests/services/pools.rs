//! Tests a service whose replicas run on a `command` pool. The machines open no port.

use prism_e2e::TestEnv;
use prism_test_kit::{long, needs};

use super::{AS_ROOT, run_as};

/// The server has the CPUs for one replica, and so has each machine.
const SCALING: &str = r#"
start_server --allow-pool-programs; start_client
python3 spot_notices.py &
cpu=$(python3 -c 'import os; print(os.cpu_count())')
echo "--- {pool: burst, provider: command, max: 2, machine: {cpu: $cpu, memory: 1Gi}, idle_timeout: 5s, listing_delay: 1s,
    command: {run: [python3, '$provider'], env: {MACHINES_DIR: '$PWD'}},
    worker: {program: '$(which prismd)', directory: '$PWD/m', args: [--pressure-threshold=1, '--spot-notice-url=http://127.0.0.1:8169']}}" > pool.yaml
prismctl pool apply pool.yaml
machines() { prismctl pool get burst -o json | python3 -c 'import json, sys; print(len(json.load(sys.stdin)["machines"]))'; }
has_machines() { same "$(machines)" "$1"; }
echo "--- {workload: web, python: none, files: [server.py], command: 'echo on slot \$PRISM_SLOT; VERSION=\$PRISM_INSTANCE exec python3 server.py',
    resources: {cpu: $(prismctl node info s1 -o json | field capacity.cpu), memory: 512Mi}, grace: 1s, $exposed, pools: [burst],
    health: {tcp: 8000, start_interval: 100ms, start_period: 1m}, scale: {min: 1, max: 2, requests: 5, cooldown: 5s}}" | wl apply -
has_machines 0
each_client_saw() { for load in "${!loads[@]}"; do kill -0 "${loads[$load]}"; soon says "^$1\$" grep -c . "answers-$load"; done; }

# Three clients stay throughout. Slow requests raise the load above the target.
start_load fresh web:8000 in_client; start_load fresh 127.0.0.1:8080; start_load keep-alive 127.0.0.1:8880
slow_requests() { until [ -e calm ] || [ $SECONDS -gt 800 ]; do fetch -d 3 -H 'Host: web.test' 127.0.0.1:8880 > /dev/null; done; }
peak=(); for _ in {1..8}; do slow_requests & peak+=($!); sleep 0.3; done
soon has ready 2; has_machines 1; each_client_saw 2

# A machine with a spot notice serves until its replacement does.
touch notice; each_client_saw 3; soon has_machines 1

touch calm; for load in "${peak[@]}"; do wait "$load"; done
soon has replicas 1; soon has_machines 0
stop_load; has ready 1; has instances.0.node s1
same "$(logs | grep -c 'on slot 1')" 2
"#;

#[test]
#[long]
#[needs(root)]
fn a_service_scales_onto_a_pool_and_back_and_fails_no_request() {
    let provider = TestEnv::repo("examples/pool-provider/provider.py");
    run_as(AS_ROOT, &format!("provider='{provider}'{SCALING}"));
}
