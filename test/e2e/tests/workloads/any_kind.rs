//! Tests the top-level commands that take any kind of work.

use prism_e2e::TestEnv;

use super::{on_one_node, script};

#[test]
fn work_of_each_kind_can_be_started_listed_and_read() {
    on_one_node(
        r#"for name in hello-job hello-sandbox nightly hello-agent; do prismctl example $name; prismctl apply $name; done
prismctl example hello-build; prismctl build hello-build -t site; apply "command: $nap"
echo '--- {sweep: grid, space: {x: [1, 2]}, command: "echo beam {x}"}' | prismctl apply - --wait
prismctl exec box -- echo inside; prismctl wait "$(prismctl schedule run nightly)"; prismctl wait hello
ends 124 prismctl agent wait greeter --time-limit 1ms; soon prismctl agent approve greeter; says Hello prismctl agent wait greeter
same "$(prismctl ls --all -o json | field '" ".join(sorted({item.kind for item in items}))')" 'agent build job sandbox schedule sweep workload'
says 'task 3 of' prismctl logs hello.3; says 'beam 2' prismctl sweep logs grid --task 1
says inside prismctl logs box; says UTC prismctl schedule logs nightly; says Z prismctl logs greeter --timestamps
says COPY prismctl logs site --grep COPY --tail 1; prismctl wait web
says '^workloads  *1' prismctl info"#,
    );
}

#[test]
fn an_ambiguous_name_lists_its_candidates() {
    on_one_node(
        r#"apply "command: 'echo service; exec $nap'"; prismctl sandbox create --name web
fails 'workload/web (RUNNING), sandbox/web (RUNNING)' prismctl exec web -- touch ran
ends 2 prismctl logs web; soon says service prismctl logs workload/web
ends 1 prismctl exec sandbox/web -- test -e ran
fails 'prismctl ls' prismctl logs nothing"#,
    );
}

#[test]
fn a_service_and_a_sandbox_stop_start_and_go_back_by_name() {
    on_one_node(
        r#"apply "command: $nap"; apply "command: $nap, env: {A: b}"; prismctl sandbox create --name box
prismctl exec box -- touch kept; prismctl stop web box
same "$(prismctl get web box -o json | field '[item.status for item in items]')" '["STOPPED","STOPPED"]'
prismctl start web box; prismctl restart box; prismctl exec box -- test -e kept
prismctl rollback web; has revision 1; fails 'sandbox create --snapshot' prismctl rollback box
ends 1 prismctl rm web typo box; lacks 'web|box' prismctl ls"#,
    );
}

#[test]
fn a_stopped_job_or_schedule_starts_again() {
    on_one_node(
        r#"prismctl example nightly; prismctl apply nightly; prismctl job submit --name slow -- $nap
status() { prismctl get slow -o json | field status; }
prismctl stop slow nightly 2> said; grep 'stopping job slow cancels it' said; says PAUSED prismctl ls schedule
says CANCELLED status; prismctl start slow nightly; soon says RUNNING status; says ACTIVE prismctl ls schedule
prismctl job stop slow; prismctl rm slow"#,
    );
}

#[test]
fn stop_fails_while_an_older_job_with_the_name_still_runs() {
    on_one_node(
        r#"older=$(prismctl job submit --name twin --cpu 10m -- $nap); prismctl job submit --name twin --cpu 10m --wait -- true
fails "prismctl stop job/$older" prismctl stop twin; prismctl stop job/$older; prismctl stop twin"#,
    );
}

#[test]
fn a_change_is_refused_unless_its_names_are_certain() {
    on_one_node(
        r#"apply "command: $nap"; prismctl sandbox create --name web; prismctl sandbox create --name box
ends 2 prismctl rm box web; says RUNNING prismctl get box
export PRISM_TOKEN=$(prismctl token create limited --role operator --resource workloads)
fails 'prismctl stop workload/web' prismctl stop web; has status RUNNING; prismctl stop workload/web"#,
    );
}

#[test]
fn a_script_that_was_not_uploaded_is_named() {
    on_one_node(
        r#"echo 'print(1)' > app.py; prismctl sandbox create --name box
fails 'prismctl sandbox cp ./app.py box:/work/app.py' prismctl exec box -- python3 app.py
apply 'command: python3 app.py' --detach 2> said; grep -F 'files: [app.py]' said"#,
    );
}

#[test]
fn version_and_service_lead_somewhere() {
    on_one_node(
        r#"same "$(prismctl version -o json | field 'server.version == client.version')" true
same "$(prismd version)" "$(prismd --version)"; prismctl service ls"#,
    );
}

#[test]
fn a_tasks_logs_have_both_streams_a_tail_and_a_pattern() {
    on_one_node(
        r#"prismctl job submit --name count -- 'seq 30; echo problem >&2'
same "$(prismctl logs count --follow --grep '^2.$' 2> errors | wc -l)" 10; same "$(cat errors)" ''
same "$(prismctl logs count --tail 1 2>&1 | xargs)" '30 problem'
same "$(prismctl job logs count --tail 2 --grep 1 | xargs)" '19 21'
fails '--since does not apply' prismctl logs count --since 1h"#,
    );
}

#[test]
fn bash_completes_names() {
    on_one_node(
        r#"prismctl sandbox create --name boxer; source <(prismctl completion bash)
offers() { COMP_WORDS=(prismctl "$@"); COMP_CWORD=$#; COMP_TYPE=9; _clap_complete_prismctl prismctl "${!#}"; echo "${COMPREPLY[*]}"; }
same "$(offers exec bo)" boxer; same "$(offers logs sandbox/b)" sandbox/boxer; same "$(offers sandbox rm b)" boxer
same "$(offers cp bo)" boxer:; same "$(offers workload get bo)" ''; same "$(offers sweep lo)" logs"#,
    );
}

#[test]
fn top_level_commands_find_local_runs() {
    TestEnv::new().bash(&script(
        "[[ $(prismctl doctor) != *remote-only* ]] || skip_optional 'needs local runs'
echo '--- {job: once, command: echo hello}' > job.yaml; prismctl run job.yaml
says '^job  *once  *COMPLETED' prismctl ls; same $(prismctl logs once) hello; prismctl wait job/once
says COMPLETED prismctl get once; fails 'prismctl run' prismctl start once; prismctl rm once; ends 4 prismctl get once",
    ));
}

#[test]
fn the_time_limit_of_wait_covers_a_server_that_does_not_answer() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    TestEnv::new().bash(&format!(
        "for kind in workload stack agent; do
    ends 124 env PRISM_TOKEN=unused prismctl --api http://{address} wait $kind/web --time-limit 50ms
done"
    ));
}
