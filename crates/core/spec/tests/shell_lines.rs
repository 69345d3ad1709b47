//! Tests value substitution against a real shell.

use std::process::Command;

use prism_spec::{WireKind, parse_wire};
use prism_types::JobId;
use serde_json::json;

/// Substitutes `item` into `line`, runs it in a real shell and returns its standard output.
fn shell_output(line: &str, item: &str) -> String {
    let spec = json!({"job": "each", "map": {"lines": [item]}, "command": line});
    let submission = parse_wire(WireKind::Job, spec.to_string()).expect("a job");
    let task = submission
        .spec
        .command_of(0, JobId::new(1, 2), 1)
        .expect("a task");
    let out = Command::new(&task.argv[0]).args(&task.argv[1..]).output();
    let out = out.expect("sh runs");
    assert!(out.status.success(), "{:?}: {out:?}", task.argv);
    String::from_utf8(out.stdout).expect("text")
}

const TRICKY_VALUES: [&str; 8] = [
    "Paid $200, worth it",
    "The \"pro\" for $90",
    "it's",
    "R&D (1); echo no",
    "a\\b `id` $(id) $HOME",
    "age > 30",
    "* [a] ~ #",
    "'",
];

#[test]
fn a_quoted_value_is_literal() {
    for item in TRICKY_VALUES {
        for line in [
            "printf '<%s>' \"{item}\"",
            "printf '<%s>' '{item}'",
            "printf '<%s>' \"$(printf %s \"{item}\")\"",
            "# don't stumble\nprintf '<%s>' \"{item}\"",
            "x=$(printf a); printf '<%s>' \"{item}\"",
            "printf '<%s>' \"`printf %s \"{item}\"`\"",
            "printf '<%s>' \"${UNSET:-{item}}\"",
            "printf '<%s>' \"${UNSET:-\"{item}\"}\"",
            "printf '<%s>' \"${UNSET:+${A}}{item}\"",
            "sh -c \"printf '<%s>' \\\"${UNSET:-{item}}\\\"\"",
            "printf '<%s>' \"$(case a in b) ;; *) printf %s \"{item}\";; esac){item}\" >/dev/null; printf '<%s>' \"{item}\"",
            "printf '<%s>' \"$(case a in b) ;; *) printf %s \"{item}\";; esac)\"",
            "x=$((1<<20)); printf '<%s>' \"{item}\"",
            "printf '<%s>' \"$((0*(1<<{index})))\" >/dev/null; printf '<%s>' \"{item}\"",
            "cat <<EOF >/dev/null\nit's {item}\nEOF\nprintf '<%s>' \"{item}\"",
            "cat <<'A' <<-\"B\" >/dev/null # two\n$(\nA\n\"\n\tB\nprintf '<%s>' \"{item}\"",
            "cat <<EOF | cat - >/dev/null; printf '<%s>' \"{item}\"\nEOF\n",
            "printf '<%s>' \"$(cat <<EOF\n{item}\nEOF\n)\"",
        ] {
            assert_eq!(shell_output(line, item), format!("<{item}>"), "{line}");
        }
    }
}

#[test]
fn a_value_is_not_split_where_bash_expects_one_word() {
    for item in TRICKY_VALUES.into_iter().chain(["s1\ta.fq\tb.fq", "a}b c"]) {
        for line in [
            "IFS= read -r s <<< {item}",
            "s+={item}",
            "s[0]={item}",
            "f() { s={item}; }; f",
            "f(){ local x={item}; s=$x; }; f",
            "function f { local -r n=1 x={item}; s=$x; }; f",
            "declare -r s={item}",
            "x={item}; [[ -n {item} && {item} == \"$x\" ]] && s=$x",
            "x={item}; case {item} in \"$x\") s=$x;; esac",
            "case a in a) s={item};; esac",
            "s=\"${UNSET:-{item}}\"",
        ] {
            let line = format!("#!/bin/bash\n{line}\nprintf '<%s>' \"$s\"");
            assert_eq!(shell_output(&line, item), format!("<{item}>"), "{line}");
        }
    }
}

#[test]
fn an_unquoted_value_is_split_into_words() {
    for (item, words) in [
        ("--lr 0.1 --name 'a b'", "<--lr><0.1><--name><a b>"),
        ("in/R&D.csv", "<in/R&D.csv>"),
        ("a > b; * $HOME", "<a><>><b;><*><$HOME>"),
        ("don't", "<don't>"),
        (r#"{"lr": [1, 2]}"#, r#"<{"lr": [1, 2]}>"#),
    ] {
        assert_eq!(shell_output("printf '<%s>' {item}", item), words);
    }
    for before in [
        "[[ a ]] &&",
        "f() { :; };",
        "export A=1;",
        "echo [[ >/dev/null;",
    ] {
        let line = format!("#!/bin/bash\n{before} printf '<%s>' {{item}}");
        assert_eq!(shell_output(&line, "a b"), "<a><b>", "{line}");
    }
    assert_eq!(shell_output("{item}", "echo a && echo b"), "a\nb\n");
}

#[test]
fn a_value_in_a_here_document_is_literal() {
    let lines = "EOF\nEOF_\n\tEOF\n'EOF'\n$HOME";
    for item in TRICKY_VALUES.into_iter().chain([lines, "EOF"]) {
        for line in [
            "cat <<EOF\n<{item}>\nEOF\n",
            "cat <<'EOF'\n<{item}>\nEOF",
            "cat << \\EOF; printf end\n<{item}>\nEOF\n",
            "cat <<-EOF; printf '<%s>' \"{item}\"\n\tEOF\n",
            "cat <<EOF\n$(printf '<%s>' \"{item}\")\nEOF",
            "cat <<A - <<B\nA\n<{item}>\nB",
        ] {
            let output = shell_output(line, item);
            let output = output.trim_end_matches("end").trim_end_matches('\n');
            assert_eq!(output, format!("<{item}>"), "{line}");
        }
        for line in [
            "cat <<EOF\n{item}\nEOF\nprintf end",
            "cat <<'EOF'\n{item}\nEOF\nprintf end",
        ] {
            assert_eq!(shell_output(line, item), format!("{item}\nend"), "{line}");
        }
    }
}

#[test]
fn here_document_quotes_and_unknown_placeholders_are_preserved() {
    let line = "cat <<EOF\n\"{item}\"\nEOF\n";
    assert_eq!(shell_output(line, "it's \"x\""), "\"it's \"x\"\"\n");
    assert_eq!(shell_output("echo '{a}' {item}", "b"), "{a} b\n");
}

#[test]
fn a_value_does_not_merge_with_adjacent_syntax() {
    for line in [
        "P=a; echo $P{item}",
        "P=a; echo \"$P{item}\"",
        "P=a; echo `echo \"$P{item}\"`",
        "P=a; cat <<EOF\n$P{item}\nEOF",
        "P=a sh -c 'echo $P{item}'",
        "P=a; sh -c \"echo $P{item}\"",
        "printf a; echo {item}>&1",
        "printf a; sh -c 'echo {item}>&1'",
    ] {
        assert_eq!(shell_output(line, "7"), "a7\n", "{line}");
    }
}

#[test]
fn a_value_in_a_trap_is_data() {
    for line in [
        r#"trap 'printf %s "{item}"' EXIT"#,
        r#"if :; then trap -- "printf %s '{item}'" EXIT; fi"#,
    ] {
        for item in ["Orders$Q1", "O'Brien", "a \"b\"; c"] {
            assert_eq!(shell_output(line, item), item, "{line}");
        }
    }
}
