//! Tests jobs, sweeps and local runs with `isolation: microvm`.

use prism_e2e::{TestEnv, until};
use prism_test_kit::{long, needs};

use super::{microvm_script, start_server, with_busybox};

#[test]
fn a_job_reads_its_inputs_and_returns_its_outputs() {
    with_busybox(
        r#"seq 30000 > numbers
job "files: [numbers], outputs: [out], env: {WORD: hello},
    command: 'mkdir out; cp numbers $boot_id out/; echo \$WORD'"
same "$(prismctl job logs it)" hello
prismctl job files it -d got; cmp numbers got/out/numbers; is_guest_boot_id "$(< got/out/boot_id)""#,
    );
}

#[test]
#[long]
fn a_task_reports_its_exit_code_or_signal() {
    with_busybox(
        r#"ends 1 job 'command: exit 137'; result_has reason exit_code; result_has exit_code 137
ends 1 job 'command: kill -KILL $$'; result_has reason signal
fails no-such-program job 'command: [no-such-program]'"#,
    );
}

#[test]
#[long]
fn a_task_times_out_and_keeps_its_outputs() {
    with_busybox(
        r#"ends 1 job 'timeout: 30s, outputs: {paths: [f], on_failure: true}, command: "echo partial > f; sleep 600"'
result_has reason timeout; prismctl job files it -d got; same "$(< got/f)" partial"#,
    );
}

#[test]
#[long]
fn a_task_that_exhausts_the_guests_memory_fails_even_if_it_exits_with_zero() {
    with_busybox(
        r#"ends 1 job 'command: "dd if=/dev/zero of=/dev/null bs=50M count=9999 & dd if=/dev/zero of=/dev/null bs=50M count=9999 & wait -n; true"'
result_has reason out_of_memory"#,
    );
}

#[test]
#[long]
fn a_task_survives_a_daemon_crash() {
    let mut server = start_server(&["--allow-plain"]);
    server.bash(&microvm_script(
        r#"load_busybox; mkdir data
prismctl job submit --name it --isolation microvm --image busybox --memory 128Mi --volume data:/data -- \
    sh -c 'echo start >> /data/starts; until [ -e /data/go ]; do sleep 0.3; done; exit 7'
soon test -s data/starts"#,
    ));
    server.kill();
    server.restart();
    server.bash(&microvm_script(
        r#"touch data/go; ends 1 prismctl job wait it; result_has exit_code 7; same "$(< data/starts)" start"#,
    ));
}

#[test]
#[long]
fn each_trial_of_a_sweep_has_its_own_guest() {
    with_busybox(
        r#"cat > trial.sh <<END
#!/bin/sh
printf '{"score": %s, "boot": "%s"}\n' \$PRISM_PARAM_X \$(cat $boot_id)
END
echo '{sweep: s, isolation: microvm, script: trial.sh, image: busybox, space: {x: {choice: [1, 3, 2]}}, search: grid,
    objective: {maximize: score}, resources: {cpu: 1, memory: 128Mi}}' > s.yaml
prismctl run s.yaml -o json > sweep; same "$(field best.point.x < sweep)" 3
same "$(for n in 0 1 2; do field completed.$n.result.boot < sweep; done | sort -u | wc -l)" 3"#,
    );
}

#[test]
#[long]
#[needs(tun)]
fn a_guests_model_calls_are_metered() {
    let place = TestEnv::new();
    place.write("mock.py", include_str!("../model_calls/mock.py"));
    place.write("ask.py", include_str!("../model_calls/ask.py"));
    place.bash(&microvm_script(
        r#"MOCK_ADDRESS=127.0.0.1 /usr/bin/python3 mock.py 0 > mock.log & soon grep -q Listening mock.log
echo open-sesame | prismctl secret set --local key
api=openai=http://host.prism.internal:$(cut -d ' ' -f 3 mock.log)/v1,secret=key
same "$(prismctl run --name it --isolation microvm --python none --model-api "$api" ask.py)" 200
same "open-sesame $(prismctl calls it -o json | field items.0.input_tokens) 20" "$(< served)""#,
    ));
}

#[test]
#[long]
fn a_local_run_needs_no_server() {
    let place = TestEnv::new();
    place.bash(&microvm_script(
        r#"echo "print(open('$boot_id').read(), end='')" > boot.py
id=$(prismctl run --isolation microvm boot.py); is_guest_boot_id "$id""#,
    ));
    until("the run's processes to exit", || {
        place.processes().is_empty().then_some(())
    });
}
