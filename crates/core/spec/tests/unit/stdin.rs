//! Tests of the `stdin` module.

use prism_spec::{Submission, parse_file};

fn with_input(text: &str) -> Submission {
    let document = parse_file("a.yaml", text.as_bytes()).unwrap();
    let job = document.resolve(std::collections::BTreeMap::new()).unwrap();
    job.with_stdin(b"data".to_vec(), false).unwrap()
}

#[test]
fn a_command_is_started_with_its_input() {
    let job = with_input("job: a\ncommand: [sort, -r]\n");
    let task = job.spec.command_of(0, prism_types::JobId::new(5, 6), 1);
    assert_eq!(task.unwrap().argv, [".stdin/run", "sort", "-r"]);
    assert!(job.blobs.values().any(|blob| **blob == *b"data"));
}

#[test]
fn shell_values_are_still_quoted() {
    let job = with_input("job: a\ncommand: 'wc -l {item}'\nmap: {lines: ['\"a b\" $(c)']}\n");
    let task = job.spec.command_of(0, prism_types::JobId::new(5, 6), 1);
    let argv = task.unwrap().argv;
    assert_eq!(argv, [".stdin/sh", "-c", "wc -l 'a b' '$(c)'"]);
}
