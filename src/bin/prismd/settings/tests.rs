//! Tests of the precedence and validation of settings.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on stops there")]

use std::path::Path;

use clap::Parser;

use super::file::{File, known_keys};
use super::*;

/// The configuration file that packages install.
const SHIPPED: &str = include_str!("../../../../packaging/prism.toml");

#[test]
fn data_dir_does_not_depend_on_the_working_directory() {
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
    let error = read("", &line(dir.path())).err().unwrap();
    assert!(error.contains("has no Prism data"), "{error}");
    assert!(read("", &line(&dir.path().join("server"))).is_ok());
}

fn read(file: &str, line: &str) -> Result<Settings, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("prism.toml");
    std::fs::write(&path, file).unwrap();
    let config = format!("--config={}", path.display());
    let argv = std::iter::once("prismd").chain(line.split_whitespace());
    Settings::read(Args::try_parse_from(argv.chain([&*config])).unwrap())
}

#[test]
fn the_installed_file_starts_a_server_and_shows_every_key() {
    assert_eq!(read(SHIPPED, "").unwrap().mode, Mode::Bootstrap);
    // Uncomment the examples to check that every key is present and parses. They conflict with each
    // other, so they are not validated together.
    let uncommented = SHIPPED.lines().map(|line| match line.strip_prefix('#') {
        Some(uncommented) if uncommented.starts_with(|c: char| c.is_ascii_lowercase()) => {
            uncommented
        }
        _ => line,
    });
    let all = uncommented.collect::<Vec<_>>().join("\n");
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
    let default_host = prism_server::DockerConfig::DEFAULT_HOST;
    for (file, line, host) in [
        ("", "dev", None),
        ("", "--docker-driver dev", Some(default_host)),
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
        "--score-weights load=-1",
        "--gpu-model first=A100",
        "--gpu-model A100,T4",
        "--gpu-memory 80",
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
fn flags_override_the_startup_mode_in_the_file() {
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
