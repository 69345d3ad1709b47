//! Waits for a local server that has just started, for example through `docker run -d`, to write its context.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::exit::Failure;
use crate::settings::{Globals, Target};
use crate::{context, dirs};

/// A process that is older was started long ago, and told nobody.
const YOUNG: f64 = 30.0;
/// Longest wait.
const LONGEST: Duration = Duration::from_secs(15);
const LOOK: Duration = Duration::from_millis(50);
/// Parts of a second in which the kernel tells times.
const TICKS: f64 = 100.0;

/// The server to ask; one that is about to be is waited for.
///
/// # Errors
/// Those of [`Globals::target`].
pub fn target(globals: &Globals) -> Result<Option<Target>, Failure> {
    let began = Instant::now();
    loop {
        let target = globals.target()?;
        let is_awaited = match &target {
            None => age_of_starting_server().is_some(),
            Some(known) => is_starting_again(known),
        };
        if !is_awaited || began.elapsed() > LONGEST {
            // It may have told just before it was looked for.
            return globals.target();
        }
        std::thread::sleep(LOOK);
    }
}

/// As after `docker restart`, a boot or an account's first login.
fn is_starting_again(known: &Target) -> bool {
    let is_untold = |age| !context::was_saved_within(age);
    if context::loopback_address(&known.api).is_none() {
        return false;
    }
    if prism_sandbox::in_container() {
        return age_of_starting_server().is_some_and(is_untold);
    }
    // A machine's processes may be too many to look at each time.
    let is_down = || !context::is_listening_locally(&known.api);
    let of_machine = age_of_starting_service("/run").is_some_and(is_untold);
    let own = match rustix::process::geteuid().as_raw() {
        0 => of_machine,
        id => age_of_starting_service(&format!("/run/user/{id}")).is_some_and(is_untold),
    };
    // It listens before it knows what became of its work. A worker tells nothing, nor does another account's server.
    (own && crate::server_hints::server_runs()) || ((own || of_machine) && is_down())
}

/// How long ago a systemd began its `prismd.service`, if that was a moment ago. It keeps a link for each unit that is starting or active.
fn age_of_starting_service(runtime: &str) -> Option<Duration> {
    let age = |(unit, young): (&str, f64)| {
        let link = format!("{runtime}/systemd/units/invocation:{unit}.service");
        let began = std::fs::symlink_metadata(link).ok()?.modified().ok()?;
        began.elapsed().ok().filter(|age| age.as_secs_f64() < young)
    };
    // The server is begun once the second has started.
    age(("prismd", YOUNG)).or_else(|| age(("prism-work", 2.0)))
}

/// The age of the server that began last, if that was a moment ago.
fn age_of_starting_server() -> Option<Duration> {
    // Not /proc/uptime, which may be the container's.
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    let now = Duration::try_from(now).ok()?.as_secs_f64();
    let processes = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    // With one call for each of the kernel's threads, since every command in a container looks.
    let has_program = |process: PathBuf| {
        !process
            .join("exe")
            .read_link()
            .is_err_and(|e| e.kind() == std::io::ErrorKind::NotFound)
    };
    processes
        .filter(|entry| {
            entry.file_name().as_bytes()[0].is_ascii_digit() && has_program(entry.path())
        })
        .filter_map(|entry| age_if_starting_server(&entry.path(), now))
        .min()
}

/// The age of a process that is a server of this account and began a moment before `now`, in seconds since the start of the machine.
fn age_if_starting_server(process: &Path, now: f64) -> Option<Duration> {
    let own = rustix::process::geteuid().as_raw();
    if !process.metadata().is_ok_and(|meta| meta.uid() == own) {
        return None;
    }
    let stat = std::fs::read_to_string(process.join("stat")).unwrap_or_default();
    let (name, rest) = stat.rsplit_once(')')?;
    // The twenty-second field, of which the first two are before the bracket.
    let began = rest.split_whitespace().nth(19);
    let age = (now - began?.parse::<f64>().ok()? / TICKS).max(0.0);
    let is_worker = || {
        let line = std::fs::read(process.join("cmdline")).unwrap_or_default();
        let variables = std::fs::read(process.join("environ")).unwrap_or_default();
        let has = |all: &[u8], words: &str| String::from_utf8_lossy(all).contains(words);
        has(&line, "--role=worker\0")
            || has(&line, "--role\0worker\0")
            || has(&variables, "PRISM_ROLE=worker\0")
    };
    let is_server = name.ends_with("(prismd") && age < YOUNG && !is_worker() && tells_us(process);
    is_server.then(|| Duration::from_secs_f64(age))
}

/// Whether it will write the contexts that are read here.
fn tells_us(process: &Path) -> bool {
    let Ok(variables) = std::fs::read(process.join("environ")) else {
        return true;
    };
    let place = |name: &str| {
        let mut pairs = variables.split(|byte| *byte == 0);
        let value = pairs.find_map(|pair| pair.strip_prefix(name.as_bytes()))?;
        Some(Path::new(OsStr::from_bytes(value))).filter(|path| path.is_absolute())
    };
    let is_read = |config: PathBuf| {
        [dirs::config(), dirs::default_config()].contains(&Some(config.join("prism")))
    };
    match (place("XDG_CONFIG_HOME="), place("HOME=")) {
        (Some(config), _) => is_read(config.to_owned()),
        // Where that cannot be written, both take the same other place.
        (None, Some(home)) if std::env::var_os("XDG_CONFIG_HOME").is_some() => {
            is_read(home.join(".config"))
        }
        (None, _) => true,
    }
}
