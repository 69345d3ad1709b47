//! Tests of the `script` module.

use prism_spec::internals::{interpreter, to_unix_format};

#[test]
fn a_shell_script_uses_its_shebang() {
    let command_for = |path: &str, text: &str| {
        interpreter(path, text.as_bytes()).map(|r| r.map(|words| words.join("|")))
    };
    assert_eq!(command_for("a.sh", "echo"), Ok(Some("sh".into())));
    assert_eq!(
        command_for("a.sh", "#!/bin/bash -e\necho"),
        Ok(Some("/bin/bash|-e".into()))
    );
    assert_eq!(
        command_for("a.sh", "#! /usr/bin/env bash\n"),
        Ok(Some("/usr/bin/env|bash".into()))
    );
    assert_eq!(
        command_for("a.py", "#!/bin/sh\n"),
        Ok(Some("python3".into()))
    );
    assert_eq!(command_for("a", "#!/bin/sh\n"), Ok(None));
    assert_eq!(command_for("a", "text"), Err(()));
}

#[test]
fn converts_windows_line_endings() {
    let text = |t: Option<Vec<u8>>| t.map(|t| String::from_utf8(t).unwrap());
    assert_eq!(
        text(to_unix_format("a.sh", b"echo 1\r\necho 2\r\n")),
        Some("echo 1\necho 2\n".into())
    );
    assert_eq!(
        text(to_unix_format("tool", b"\xef\xbb\xbf#!/bin/sh\r\nx")),
        Some("#!/bin/sh\nx".into())
    );
    // Mixed line endings may be intentional.
    assert_eq!(to_unix_format("a.sh", b"printf 'a\r\n'\n"), None);
    assert_eq!(to_unix_format("data", b"a\r\n"), None);
}
