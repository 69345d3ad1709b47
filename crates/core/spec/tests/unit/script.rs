//! Tests of the `script` module.

use prism_spec::internals::{for_linux, runner};

#[test]
fn a_shell_script_runs_by_its_first_line() {
    let of = |path: &str, text: &str| {
        runner(path, text.as_bytes()).map(|r| r.map(|words| words.join("|")))
    };
    assert_eq!(of("a.sh", "echo"), Ok(Some("sh".into())));
    assert_eq!(
        of("a.sh", "#!/bin/bash -e\necho"),
        Ok(Some("/bin/bash|-e".into()))
    );
    assert_eq!(
        of("a.sh", "#! /usr/bin/env bash\n"),
        Ok(Some("/usr/bin/env|bash".into()))
    );
    assert_eq!(of("a.py", "#!/bin/sh\n"), Ok(Some("python3".into())));
    assert_eq!(of("a", "#!/bin/sh\n"), Ok(None));
    assert_eq!(of("a", "text"), Err(()));
}

#[test]
fn line_ends_of_windows_are_taken_for_what_they_are() {
    let text = |t: Option<Vec<u8>>| t.map(|t| String::from_utf8(t).unwrap());
    assert_eq!(
        text(for_linux("a.sh", b"echo 1\r\necho 2\r\n")),
        Some("echo 1\necho 2\n".into())
    );
    assert_eq!(
        text(for_linux("tool", b"\xef\xbb\xbf#!/bin/sh\r\nx")),
        Some("#!/bin/sh\nx".into())
    );
    // Some lines only: they may be meant.
    assert_eq!(for_linux("a.sh", b"printf 'a\r\n'\n"), None);
    assert_eq!(for_linux("data", b"a\r\n"), None);
}
