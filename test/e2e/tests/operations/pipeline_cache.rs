//! Tests which tasks of a pipeline run again on a server, and the reasons that it gives.

use super::run;

/// Each task of `each` prints a random number, which shows whether it ran again. `sum` reads the
/// files, which depend only on the lines.
const SETUP: &str = r#"first
cat > each.sh << 'END'
[ "$1" != demanding ] || [ "$PRISM_GRACE" = 77 ] || exit 1
echo "$1" > out; echo "log of $1"; echo "{\"line\": \"$1\", \"run\": $(od -An -N4 -tu4 /dev/urandom)}"
END
cat > p.yaml << 'END'
pipeline: p
resources: {cpu: 50m, memory: 32Mi}
retries: 0
stages:
  - job: each
    files: [each.sh]
    command: [sh, each.sh, "{item}"]
    map: lines
    outputs: [out]
  - job: sum
    inputs: [{job: each, at: /in}]
    command: cat /in/*/out | xargs
END
again() { on s1 pipeline submit p.yaml > /dev/null; on s1 pipeline wait p > /dev/null; }
why() { on s1 pipeline get p -o json | field "stages.$1.reason"; }
job_of() { on s1 pipeline get p -o json | field "stages.$1.job"; }
runs() { on s1 job results "$(job_of 0)" -o ndjson | grep -o '"run": *[0-9]*' | tr -dc '0-9\n'; }
"#;

#[test]
fn only_new_lines_and_lost_outputs_run_again() {
    let script = r#"printf '%s\n' a c > lines; again
same "$(why 0)" 'first run'; before=$(runs); earliest=$(job_of 0)
touch each.sh; again; same "$(why 0) $(why 1) $(job_of 0)" "cached cached $earliest"

printf '%s\n' a b c > lines
says 'runs if the results of each change' on s1 pipeline submit p.yaml --dry-run
again; same "$(why 0)" '1 task is new or changed; 2 of 3 tasks reused'
same "$(why 1)" 'input /in changed'
same "$(runs | sed 2d)" "$before"
says '^a b c$' on s1 logs "$(job_of 1)"
says 'log of c' on s1 logs "$(job_of 0)" --task 2

rm s1/data/worker/kept/*/files/"$(echo b | sha256sum | cut -d' ' -f1)"
again; same "$(why 0)" 'the outputs of 1 task are gone; 2 of 3 tasks reused'
same "$(why 1)" cached

echo '# $PRISM_TASK_COUNT' >> each.sh; again
same "$(why 0) / $(why 1)" 'file each.sh changed / cached'
echo d >> lines; again; same "$(why 0)" '4 tasks are new or changed; variable PRISM_TASK_COUNT changed'
"#;
    run(&[SETUP, script].concat());
}

#[test]
fn a_program_cannot_use_a_position_that_its_stage_does_not_mention() {
    let script = r#"printf '%s\n' a b > lines
echo 'printenv PRISM_TASK_"INDEX"' >> each.sh; again
says 'mention-PRISM_TASK_INDEX' on s1 logs "$(job_of 0)" --task 1
"#;
    run(&[SETUP, script].concat());
}

#[test]
fn a_failed_stage_continues_after_its_limit_is_raised() {
    let script = r#"printf '%s\n' a demanding > lines
ends 3 again; says BLOCKED on s1 pipeline get p
sed -i 's/^retries: 0/&\ngrace: 77s/' p.yaml; again
same "$(why 0)" '1 task did not complete earlier; 1 of 2 tasks reused'
sed -i 's/32Mi/48Mi/' p.yaml; again; same "$(why 0) $(why 1)" 'cached cached'
"#;
    run(&[SETUP, script].concat());
}
