//! Tests that `-h` and the log of `prismd dev` are short enough to read in a terminal.

use prism_e2e::{Server, TIMEOUT, TestEnv};

const COMMON_COMMANDS: &[&str] = &[
    "prismctl",
    "prismctl run",
    "prismctl deploy",
    "prismctl apply",
    "prismctl ls",
    "prismctl get",
    "prismctl stop",
    "prismctl start",
    "prismctl restart",
    "prismctl rollback",
    "prismctl rm",
    "prismctl stack rollback",
    "prismctl logs",
    "prismctl exec",
    "prismctl job submit",
    "prismctl agent run",
    "prismctl agent deploy",
    "prismctl sandbox create",
    "prismd",
    "prismd dev",
];

fn help(place: &TestEnv, name: &str, flag: &str) -> String {
    let mut words = name.split(' ');
    let mut command = place.command(words.next().expect("a program"));
    command.args(words).arg(flag).env("COLUMNS", "80");
    place.launch(command).wait(TIMEOUT).expect(0).stdout
}

/// The flags that a help text defines, such as `-e, --env`.
fn flags(help: &str) -> Vec<&str> {
    let options = help
        .lines()
        .filter(|line| line.starts_with("  -") || line.starts_with("      --"));
    let flags = options.map(|line| {
        let long = line.find("--").expect("a long flag");
        let end = line[long..].find([' ', '[']);
        line[..end.map_or(line.len(), |end| long + end)].trim_start()
    });
    flags.collect()
}

#[test]
fn short_help_fits_on_a_screen_and_shows_only_real_flags() {
    let place = TestEnv::new();
    for name in COMMON_COMMANDS {
        let (short, full) = (help(&place, name, "-h"), help(&place, name, "--help"));
        assert!(short.lines().count() <= 24, "{short}");
        assert!(short.lines().all(|line| line.len() <= 80), "{short}");
        assert!(short.ends_with(&format!("{name} --help\n")), "{short}");
        let (common, all) = (flags(&short), flags(&full));
        assert!(common.len() < all.len(), "{full}");
        for flag in common {
            assert!(all.contains(&flag), "{name} has no {flag}");
        }
    }
}

/// The line that a server logs when it is told to stop.
fn stopping_line(args: &[&str]) -> String {
    let mut server = Server::with_args(args);
    server.restart();
    let log = server.stop().stderr;
    let line = log.lines().find(|line| line.ends_with(" stopping"));
    line.unwrap_or_else(|| panic!("{log}")).to_owned()
}

#[test]
fn only_a_development_node_logs_short_lines() {
    let short = stopping_line(&["dev"]);
    assert_eq!(&short["09:41:07".len()..], "Z INFO stopping");
    let full = stopping_line(&["--bootstrap"]);
    let after_time = &full["2027-01-09T09:41:07.000000".len()..];
    assert_eq!(after_time, "Z  INFO prismd: stopping");
}
