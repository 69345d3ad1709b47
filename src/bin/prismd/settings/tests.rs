//! Tests of the precedence and validation of settings.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on stops there")]

use std::path::Path;

use clap::Parser;

use super::file::{File, known_keys};
use super::*;

/// The file that packages install.
const SHIPPED: &str = include_str!("../../../../packaging/prism.toml");

#[test]
fn data_is_at_the_same_place_wherever_it_is_started() {
    let home = std::env::home_dir().unwrap();
    for line in ["dev --data-dir=~/mine", "dev --data-dir ~/mine"] {
        assert_eq!(read("", line).unwrap().data_dir, home.join("mine"));
    }
    let file = "bootstrap = true\ndata_dir = \"~/mine\"";
    assert_eq!(read(file, "").unwrap().data_dir, home.join("mine"));
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("server")).unwrap();
    std::fs::write(dir.path().join("server/format"), "1").unwrap();
    let line = |at: &Path| format!("--bootstrap --data-dir={}", at.display());
    let refused = read("", &line(dir.path())).err().unwrap();
    assert!(refused.contains("has no Prism data"), "{refused}");
    assert!(read("", &line(&dir.path().join("server"))).is_ok());
}

fn read(file: &str, line: &str) -> Result<Settings, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("prism.toml");
    std::fs::write(&path, file).unwrap();
    let config = format!("--config={}", path.display());
    let words = std::iter::once("prismd").chain(line.split_whitespace());
    Settings::read(Args::try_parse_from(words.chain([&*config])).unwrap())
}

#[test]
fn the_installed_file_starts_a_server_and_shows_every_key() {
    assert_eq!(read(SHIPPED, "").unwrap().mode, Mode::Bootstrap);
    // What is shown is right as well: taken in, it is refused for what does not go together, not for a key or its value.
    let shown = SHIPPED.lines().map(|line| match line.strip_prefix('#') {
        Some(shown) if shown.starts_with(|c: char| c.is_ascii_lowercase()) => shown,
        _ => line,
    });
    let all = shown.collect::<Vec<_>>().join("\n");
    let keys: toml::Table = toml::from_str(&all).unwrap();
    for key in known_keys() {
        assert!(keys.contains_key(key), "{key}");
    }
    let file: File = toml::from_str(&all).unwrap();
    assert!(file.unknown.is_empty(), "{:?}", file.unknown);
}

#[test]
fn a_syntax_error_does_not_quote_a_password() {
    let why = read("history_url = 'postgres://a:s3cret@localhost", "dev").unwrap_err();
    assert!(why.contains("line 1") && !why.contains("s3cret"), "{why}");
}

#[test]
fn docker_is_off_unless_a_setting_enables_it() {
    let usual = prism_server::DockerConfig::DEFAULT_HOST;
    for (file, line, host) in [
        ("", "dev", None),
        ("", "--docker-driver dev", Some(usual)),
        ("docker_host = '/a'", "dev", Some("/a")),
        ("docker_host = '/a'", "dev --docker-driver=false", None),
        ("docker_driver = false", "dev --docker-host=/b", Some("/b")),
    ] {
        let settings = read(file, &format!("{line} --api=127.0.0.1:0")).unwrap();
        assert_eq!(settings.drivers.docker_host.as_deref(), host, "{line}");
    }
}

#[test]
fn unusable_workload_settings_are_refused_by_name() {
    for line in [
        "--grpc 127.0.0.1:0 --role=worker --join=a:4200",
        "--grpc 50051",
        "--docker-host tcp://127.0.0.1:1",
        "--allow-privileged",
        "--reconcile-interval 0s",
        "--storage-pool fast",
        "--storage-pool fast=/dev/null",
        "--storage-pool fast=/,fast=/",
        "--libvirt-uri qemu+tcp://127.0.0.1/system",
        "--microvm-kernel /",
    ] {
        let why = read("bootstrap = true", line).unwrap_err();
        assert!(why.starts_with(line.split(' ').next().unwrap()), "{why}");
    }
}

#[test]
fn the_command_line_says_above_the_file_how_to_begin() {
    let file = "bootstrap = true\n";
    for (line, mode) in [
        ("", Mode::Bootstrap),
        ("dev --api=127.0.0.1:0", Mode::Dev),
        ("--join=a:4200", Mode::Join),
        ("--role=worker --join=a:4200", Mode::Worker),
        ("--bootstrap-expect=3 --join=a:4200", Mode::Expect),
    ] {
        assert_eq!(read(file, line).unwrap().mode, mode, "{line}");
    }
    let why = read("bootstrap = true\njoin = \"a:4200\"", "").unwrap_err();
    assert!(why.contains("--bootstrap"), "{why}");
    assert!(read("bootstrap = false", "").is_err());
}

#[test]
fn emulation_is_off_unless_a_setting_allows_it() {
    for (file, line, allowed) in [
        ("", "", false),
        ("", "--allow-emulation", true),
        ("allow_emulation = true", "", true),
        ("allow_emulation = true", "--allow-emulation=false", false),
    ] {
        let settings = read(file, &format!("dev --api=127.0.0.1:0 {line}")).unwrap();
        assert_eq!(settings.guests.allow_emulation, allowed, "{file} {line}");
    }
}
