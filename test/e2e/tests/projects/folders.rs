//! Tests environments and project directories on local and remote nodes.

use prism_test_kit::{long, needs};

use super::bash;

#[test]
#[long]
fn the_active_virtualenv_is_mounted_read_only() {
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
#[long]
fn the_environment_and_project_are_uploaded_only_once() {
    bash(
        r#"/usr/bin/python3 -m venv --without-pip ~/env
echo 'word = "mine"' > "$(echo ~/env/lib/*/site-packages)/own.py"
printf '#!%s\nimport own; print(own.word)\n' ~/env/bin/python > ~/env/bin/tool; chmod +x ~/env/bin/tool

server; worker far; prismctl node cordon first
head -c 40M /dev/urandom > large; ln -s large link; echo '*.log' > .gitignore; touch a.log
it() { job 'project: .' 'python: ~/env' 'command: tool; cksum < link; ls'; }
same "$(it 2> ~/said | xargs)" "mine $(cksum < large) large link"; grep 'uploaded 40' ~/said
mv large other; ln -sf other link
same "$(it 2> ~/said | xargs)" "mine $(cksum < other) link other"; ends 1 grep 'uploaded ' ~/said"#,
    );
}

#[test]
#[long]
fn a_token_without_host_access_uploads_its_environment() {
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
#[long]
fn files_accepts_globs_with_many_matches() {
    bash(
        r#"mkdir many; touch many/{1..1500}.csv many/no.txt
same "$(job 'files: ["many/*.csv"]' 'command: ls many | wc -l')" 1500
fails '*.tsv' job 'files: ["many/*.tsv"]' 'command: ls'"#,
    );
}

#[test]
#[long]
#[needs(node)]
fn environments_can_include_a_directory_under_home() {
    bash(
        r#"mkdir -p ~/js/node_modules/own; echo 'module.exports = 7' > ~/js/node_modules/own/index.js
same "$(job 'environments: [~/js/node_modules]' 'resources: {memory: 2Gi}' "command: node -p \"require('own')\"")" 7"#,
    );
}

#[test]
#[long]
fn an_unschedulable_job_is_rejected_immediately() {
    bash(
        r#"server
fails resources prismctl job submit --memory 900Ti -- true
fails 'allow unsandboxed' prismctl job submit --isolation none -- true
fails resources prismctl job submit --gpu 60 -- true
fails 'lacks the device' prismctl job submit --device scope -- true
same "$(prismctl job ls -o json | field 'len(items)')" 0
prismctl job submit --queue --memory 900Ti -- true"#,
    );
}

#[test]
#[long]
fn editable_packages_skip_ignored_files_and_edits_start_a_new_run() {
    bash(
        r#"/usr/bin/python3 -m venv --without-pip ~/env; site=$(echo ~/env/lib/*/site-packages)
mkdir -p ~/'my lib'/{flat,data} ~/other/src; touch ~/'my lib'/{setup.py,.env,data/rows} ~/other/src/__init__.py
echo ~/'my lib' > $site/flat.pth; echo "MAPPING = {'renamed': '$HOME/other/src'}" > $site/__editable___a_finder.py
echo '{job: it, python: ~/env, array: 2, command: "python -c \"import flat, renamed; print(flat.n // (flat.n - {index}))\" && ls -A /editable/0"}' > it.yaml
server; echo n = 1 > ~/'my lib'/flat/__init__.py; ends 3 prismctl run it.yaml
echo n = 2 > ~/'my lib'/flat/__init__.py; prismctl run it.yaml
same "$(prismctl job logs it --task 1 | xargs)" '2 flat setup.py'"#,
    );
}

#[test]
#[long]
fn scripts_work_in_a_symlinked_virtualenv() {
    bash(
        r#"mkdir ~/disk; ln -s disk ~/scratch; /usr/bin/python3 -m venv --without-pip ~/scratch/env; ln -s ~/disk/env .venv; echo .venv > .gitignore
printf '#!%s\nprint(7)\n' ~/scratch/env/bin/python > .venv/bin/tool; chmod +x .venv/bin/tool
same "$(prismctl run --project . -- .venv/bin/tool)" 7"#,
    );
}

#[test]
#[long]
fn a_server_that_joins_later_gets_the_projects() {
    bash(
        r#"server; echo of-the-project > a; prismctl job submit --project . --queue --gpu 60 -- cat a
prismctl server join-token --role server > ~/token 2> ~/how
XDG_CONFIG_HOME=~/second prismd --name=second $(grep -o -m1 -e '--join=[^ ]*' ~/how) --token-file ~/token --data-dir ~/data --api=127.0.0.1:0 --serf=127.0.0.1:0 &
soon grep -rq of-the-project ~/data"#,
    );
}

#[test]
#[long]
fn git_tracked_files_and_user_site_packages_are_included() {
    bash(
        r#"site=$(/usr/bin/python3 -m site --user-site || :); mkdir -p $site src/data data; echo n = 7 > $site/own.py
echo 'import own; print(own.n)' > src/data/load.py; git init -q; git add .; printf 'data/\n*.py\n' > .gitignore; touch data/rows _version.py passwords.py
same "$(PATH=${0%/*}:/usr/bin prismctl run --project . -- 'python3 src/data/load.py; ls' | xargs)" '7 _version.py src'"#,
    );
}

#[test]
fn imports_resolve_as_on_the_host_or_the_script_is_rejected() {
    bash(
        r#"mkdir -p scripts src/lib/data; echo 'import lib.data.load' > scripts/a.py; echo 'print(7)' > src/lib/data/load.py
(cd src/lib; git init -q; git add .; echo data > .gitignore)
same "$(prismctl run --project . --env PYTHONPATH=$PWD/src scripts/a.py)" 7
cd scripts; fails 'path is scripts/a.py' prismctl run --project .. a.py"#,
    );
}

#[test]
fn a_utf16_ignore_file_is_rejected() {
    bash(
        r#"echo .env | iconv -t utf-16 > .prismignore
fails UTF-16 prismctl run --project . -- true"#,
    );
}
