//! Environments and projects, here and on other nodes.

use crate::bash;

#[test]
fn the_active_environment_is_there_read_only() {
    bash(
        r#"/usr/bin/python3 -m venv --without-pip ~/env
echo 'word = "mine"' > "$(echo ~/env/lib/*/site-packages)/own.py"
printf '#!%s\nimport own; print(own.word)\n' ~/env/bin/python > ~/env/bin/tool; chmod +x ~/env/bin/tool

fails 'python:' prismctl run -- tool
. ~/env/bin/activate
same "$(prismctl run -- tool)" mine
fails Read-only job 'project: .' "command: touch $HOME/env/x"
same "$(find $XDG_STATE_HOME -name own.py)" """#,
    );
}

#[test]
fn another_node_gets_environment_and_project_once() {
    bash(
        r#"/usr/bin/python3 -m venv --without-pip ~/env
echo 'word = "mine"' > "$(echo ~/env/lib/*/site-packages)/own.py"
printf '#!%s\nimport own; print(own.word)\n' ~/env/bin/python > ~/env/bin/tool; chmod +x ~/env/bin/tool

server; worker far; prismctl node cordon first
head -c 40M /dev/urandom > large; ln -s large link; echo '*.log' > .gitignore; touch a.log
it() { job 'project: .' 'python: ~/env' 'command: tool; cksum < link; ls'; }
same "$(it 2> ~/said | xargs)" "mine $(cksum < large) large link"; grep 'sent 40' ~/said
mv large other; ln -sf other link
same "$(it 2> ~/said | xargs)" "mine $(cksum < other) link other"; ends 1 grep 'sent ' ~/said"#,
    );
}

#[test]
fn a_token_without_the_right_to_folders_sends_its_environment() {
    bash(
        r#"/usr/bin/python3 -m venv --without-pip ~/env
echo 'word = "mine"' > "$(echo ~/env/lib/*/site-packages)/own.py"
printf '#!%s\nimport own; print(own.word)\n' ~/env/bin/python > ~/env/bin/tool; chmod +x ~/env/bin/tool

server --allow-plain
export PRISM_TOKEN=$(prismctl token create ci --role submitter)
same "$(prismctl run --python ~/env -- tool)" mine"#,
    );
}

#[test]
fn files_take_patterns_and_any_number() {
    bash(
        r#"mkdir many; touch many/{1..1500}.csv many/no.txt
same "$(job 'files: ["many/*.csv"]' 'command: ls many | wc -l')" 1500
fails '*.tsv' job 'files: ["many/*.tsv"]' 'command: ls'"#,
    );
}

#[test]
fn tools_under_home_come_by_their_folder() {
    bash(
        r#"mkdir -p ~/js/node_modules/own; echo 'module.exports = 7' > ~/js/node_modules/own/index.js
same "$(job 'environments: [~/js/node_modules]' 'resources: {memory: 2Gi}' "command: node -p \"require('own')\"")" 7"#,
    );
}

#[test]
fn what_no_node_can_run_is_refused_at_once() {
    bash(
        r#"server
fails resources prismctl job submit --memory 900Ti -- true
fails allow-plain prismctl job submit --isolation none -- true
fails resources prismctl job submit --gpu 60 -- true
fails 'lacks the device' prismctl job submit --device scope -- true
same "$(prismctl job ls -o json | jq '.items | length')" 0
prismctl job submit --queue --memory 900Ti -- true"#,
    );
}
