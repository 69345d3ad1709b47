//! Tests of the `shell_line` module.

use prism_spec::internals::script_index;

#[test]
fn lines_for_a_shell_are_known() {
    let at = |command: &[&str]| {
        let command: Vec<String> = command.iter().map(|arg| (*arg).to_owned()).collect();
        script_index(&command)
    };
    assert_eq!(at(&["sh", "-c", "x"]), Some(2));
    assert_eq!(at(&["/bin/bash", "-euo", "pipefail", "-c", "x"]), Some(4));
    assert_eq!(at(&["python3", "-c", "x"]), None);
    assert_eq!(at(&["sh", "run.sh"]), None);
    assert_eq!(at(&["bash", "plot.sh", "-c", "x"]), None);
    assert_eq!(at(&["bash", "--norc", "-cx", "-e", "--", "x"]), Some(5));
    assert_eq!(at(&["timeout", "5", "sh", "-c", "x"]), Some(4));
    assert_eq!(at(&["find", ".", "-exec", "sh", "-c", "x", ";"]), Some(5));
    assert_eq!(at(&["flock", "-w", "5", "lock", "-c", "x"]), Some(5));
    assert_eq!(at(&["flock", "lock", "gzip", "-c", "x"]), None);
    assert_eq!(at(&["python3", "a.py", "--as", "sh", "-c", "x"]), None);
    assert_eq!(at(&["su", "-s", "/bin/sh", "www", "-c", "x"]), Some(5));
    assert_eq!(at(&["grep", "sh", "-c", "x"]), None);
}
