//! Tests `job update`, and the ways in which tasks receive and report values as text.

use prism_e2e::Server;

#[test]
fn an_update_reaches_running_tasks_after_a_restart() {
    let mut server = Server::start();
    let running =
        "running() { prismctl job get slow -o json | grep -q \"\\\"running\\\": *$1\"; }\n";
    let before = r#"prismctl job submit --name slow --array 2 --concurrency 1 --cpu 50m --memory 32Mi --time-limit 1h -- sleep 3000
soon running 1
prismctl job update slow --concurrency 2 --priority 5
soon running 2
prismctl job update slow --concurrency 1 --time-limit 2h
running 2
prismctl job update slow --concurrency 2
ends 2 prismctl job update slow --time-limit 90
"#;
    server.bash(&[running, before].concat());
    server.kill();
    server.restart();
    let after = r#"soon running 2
soon prismctl job update slow --time-limit 1ms
ends 1 prismctl job wait slow
fails 'has finished' prismctl job update slow --priority 1
"#;
    server.bash(&[running, after].concat());
    let results = server.results("slow");
    assert_eq!(results.len(), 2);
    for task in results {
        assert_eq!(task["reason"], "timeout", "{task}");
    }
}

#[test]
fn columns_flags_and_patterns_reach_real_programs() {
    Server::start().bash(
        r#"printf '\xef\xbb\xbfsample;note\r\n007;"a  $(b); c"\r\n;\r\n' > t.csv
prismctl job submit --name rows --wait --map t.csv --columns -- 'printf "%s|" {sample} {note} "$PRISM_COLUMN_NOTE"'
same "$(prismctl job logs rows)" '007|a  $(b); c|a  $(b); c|'
[[ $(prismctl job results rows -o ndjson) = *'"columns":{"sample":"007",'* ]]
printf 'sample,note\na,b\n' > plain.csv
[[ $(prismctl job submit --map plain.csv -- echo {item} 2>&1) = *--columns* ]]

cat > s.yaml << 'END'
sweep: text
command: [sh, -c, 'echo "val_accuracy: 0.1"; echo "val_accuracy: 0.$((5 + $#))"', sh, "{augment}"]
space: {augment: [false, true]}
flags: [augment]
objective: {maximize: accuracy, pattern: 'val_accuracy: (\S+)'}
END
prismctl job submit s.yaml --wait
same "$(prismctl job results text -o ndjson | grep -o '"accuracy":[0-9.]*' | xargs)" 'accuracy:0.5 accuracy:0.6'
"#,
    );
}
