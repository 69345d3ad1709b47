//! Maps subordinate IDs from `/etc/subuid` and `/etc/subgid` so that rootless sandboxes can have
//! users other than root.

use std::fs;
use std::io::{self, PipeWriter, Read, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use prism_runtime::Capability;
use prism_sys::process::{self, Fork, SingleThread};

/// Most ids that are of use in a sandbox beside 0.
const MOST: u32 = 65_535;

/// What lets root of a container map them.
pub const FOR_ROOT: &str = "allow root to change IDs: use docker run --cap-add=SETUID \
    --cap-add=SETGID, or add both to the pod's `capabilities.add` or the \
    service's CapabilityBoundingSet=; a rootless container engine needs a \
    range for its account in /etc/subuid and /etc/subgid";

/// What lets an account map them that has changed its group.
pub const OWN_GROUP: &str = "newuidmap fails when the current group is not the account's primary group, \
    as after newgrp or sg: run `prismd end`, then start Prism from a new login";

/// What is recorded of root, whose further ids are the same inside.
const ALL: &str = "all";

/// A process that stays outside of a new user namespace, to have ids mapped into it: who is inside may map its own only.
pub struct Mapper {
    pid: u32,
    go: PipeWriter,
}

impl Mapper {
    /// Starts it, if this account has further ids. Root of a container has all.
    pub fn start(proof: SingleThread, (uid, gid): (u32, u32)) -> Option<Self> {
        let name = name_of(uid).unwrap_or_default();
        let given = |file| match uid {
            0 => Some((1, MOST)),
            _ => given(&fs::read_to_string(file).ok()?, &name, uid),
        };
        let (users, groups) = (given("/etc/subuid")?, given("/etc/subgid")?);
        let whose = std::process::id();
        let (mut wait, go) = io::pipe().ok()?;
        match process::fork(proof, 0, None).ok()? {
            Fork::Child => {
                drop(go);
                let told = wait.read_exact(&mut [0]).is_ok();
                let mapped = if uid == 0 {
                    told && map_all("gid_map", whose) && map_all("uid_map", whose)
                } else {
                    told && map("newgidmap", whose, gid, groups)
                        && map("newuidmap", whose, uid, users)
                };
                process::exit(i32::from(!mapped))
            }
            Fork::Parent(pid) => Some(Self { pid, go }),
        }
    }

    /// Has the ids mapped if this process has `entered` its new namespace, and ends; says whether they are.
    pub fn finish(mut self, entered: bool) -> bool {
        let told = entered && self.go.write_all(&[1]).is_ok();
        drop(self.go);
        let ended = process::reap(Some(self.pid), true);
        told && matches!(ended, Ok(Some(ended)) if ended.status == 0)
    }
}

/// Calls the program that may do it, which checks that the ids are the account's.
fn map(program: &str, pid: u32, own: u32, (first, count): (u32, u32)) -> bool {
    let numbers = [pid, 0, own, 1, 1, first, count.min(MOST)];
    Command::new(program)
        .args(numbers.map(|n| n.to_string()))
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

/// Maps ids to themselves: those of a directory service too, who may own the data's folder, or else what a sandbox needs.
fn map_all(file: &str, pid: u32) -> bool {
    let map = |lines: &str| fs::write(format!("/proc/{pid}/{file}"), lines).is_ok();
    let first = |count: u32| map(&format!("0 0 {count}\n"));
    // A rootless engine gives its ids in several ranges.
    let in_ranges =
        || fs::read_to_string(format!("/proc/self/{file}")).is_ok_and(|own| map(&same(&own)));
    first(i32::MAX.cast_unsigned()) || first(MOST + 1) || in_ranges()
}

/// What is lost where this supervisor has other further ids than the first one of its directory: files of sandboxes belong to those.
pub fn changed(home: &Path) -> Option<Capability> {
    let further = |file: &str| {
        let map = fs::read_to_string(file).ok()?;
        let mut numbers = map.lines().nth(1)?.split_whitespace().skip(1);
        Some(numbers.next()?.to_owned())
    };
    let now = further("/proc/self/uid_map").zip(further("/proc/self/gid_map"));
    let now =
        now.map(|(users, groups)| format!("{users} in /etc/subuid and {groups} in /etc/subgid"));
    let map = fs::read_to_string("/proc/self/uid_map").unwrap_or_default();
    let numbers: Vec<&str> = map.split_whitespace().collect();
    let has_own =
        numbers != ["0", "0", "1"] && numbers.chunks(3).all(|line| line.first() == line.get(1));
    let now = has_own.then(|| ALL.to_owned()).or(now);
    let file = home.join("ids");
    let Ok(before) = fs::read_to_string(&file) else {
        let _then_a_change_is_not_seen = fs::write(file, now?);
        return None;
    };
    let mend = match before.as_str() {
        ALL => FOR_ROOT.to_owned(),
        _ if has_other_group() => OWN_GROUP.to_owned(),
        _ if now.is_none() => {
            format!(
                "the previous range started at {before}; follow the advice under users in `prismctl doctor`"
            )
        }
        _ => format!("restore the range that started at {before}"),
    };
    (now.as_ref() != Some(&before) && !before.is_empty()).then(|| Capability {
        name: "same-users".into(),
        works: false,
        found: "this account's subordinate IDs have changed".into(),
        lost: format!(
            "files of non-root users in existing sandboxes and snapshots cannot be read or removed: {mend}, or remove {} if you do not need them",
            file.display()
        ),
        required: false,
    })
}

/// Whether an account was given further ids, whoever could not use them.
pub fn were_given(uid: u32) -> bool {
    let name = name_of(uid).unwrap_or_default();
    fs::read_to_string("/etc/subuid").is_ok_and(|file| given(&file, &name, uid).is_some())
}

/// Whether the ordinary account whose user namespace this is had another group than its own as it made it.
pub fn has_other_group() -> bool {
    let outside = |map: &str| {
        let map = fs::read_to_string(map).ok()?;
        map.split_whitespace().nth(1)?.parse::<u32>().ok()
    };
    let uid = outside("/proc/self/uid_map").filter(|uid| *uid != 0);
    let own = uid.and_then(account).map(|(_, gid)| gid);
    own.is_some() && own != outside("/proc/self/gid_map")
}

/// The name of the account with an id.
pub fn name_of(uid: u32) -> Option<String> {
    account(uid).map(|(name, _)| name)
}

/// The name and the group of an account.
fn account(uid: u32) -> Option<(String, u32)> {
    let local = fs::read_to_string("/etc/passwd").unwrap_or_default();
    account_in(&local, uid).or_else(|| {
        // Of a directory service. Asked by a program: its libraries may start threads, and a supervisor has none.
        let mut getent = Command::new("getent");
        let said = getent.args(["passwd", &uid.to_string()]).output().ok()?;
        account_in(&String::from_utf8_lossy(&said.stdout), uid)
    })
}

fn account_in(accounts: &str, uid: u32) -> Option<(String, u32)> {
    accounts.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        let (id, gid) = (fields.nth(1)?, fields.next()?.parse().ok()?);
        (id.parse() == Ok(uid)).then(|| (name.to_owned(), gid))
    })
}

/// The largest range of an account in such a file: its first id and their number.
fn given(file: &str, name: &str, uid: u32) -> Option<(u32, u32)> {
    let of = |line: &str| {
        let mut fields = line.trim().split(':');
        let whose = fields.next()?;
        let range = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        (whose == name && !name.is_empty() || whose.parse() == Ok(uid)).then_some(range)
    };
    let ranges = file.lines().filter_map(of);
    ranges
        .max_by_key(|(_, count)| *count)
        .filter(|(_, count)| *count > 0)
}

/// Whether this process has the ids of the whole machine, as its own root has.
pub fn has_all() -> bool {
    covers_all(&fs::read_to_string("/proc/self/uid_map").unwrap_or_default())
}

fn covers_all(map: &str) -> bool {
    let mut ranges = map.lines().map(|line| line.split_whitespace());
    ranges.any(|mut numbers| numbers.next() == Some("0") && numbers.nth(1) == Some("4294967295"))
}

/// The users and groups of this process's own user namespace, as a child of it can have the same: lines for its two maps.
pub fn inherited() -> [String; 2] {
    ["/proc/self/uid_map", "/proc/self/gid_map"]
        .map(|map| same(&fs::read_to_string(map).unwrap_or_default()))
}

/// Each range of a map, mapped to itself, as far as snapshots keep ids. One line for several ranges would be refused.
fn same(map: &str) -> String {
    let ranges = map.lines().filter_map(|line| {
        let mut numbers = line.split_whitespace();
        let (first, count) = (numbers.next()?, numbers.nth(1)?);
        let count = count.parse::<u32>().ok()?.min(MOST + 1);
        Some(format!("{first} {first} {count}\n"))
    });
    ranges.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_range_of_an_account_is_found_by_name_or_number() {
        let file =
            "root:1:9\nanna:100000:1000\nanna:300000:65536\n1001:400000:65536\nbroken\n:5:5\n";
        assert_eq!(given(file, "anna", 1000), Some((300_000, 65_536)));
        assert_eq!(given(file, "berta", 1001), Some((400_000, 65_536)));
        assert_eq!(given(file, "", 7), None);
        assert_eq!(given("anna:1:0\n", "anna", 1000), None);
    }

    #[test]
    fn root_of_a_container_with_users_of_its_own_has_not_all_ids() {
        assert!(covers_all("         0          0 4294967295\n"));
        assert!(!covers_all("         0     100000      65536\n"));
        assert!(!covers_all("         0          0          1\n"));
    }

    #[test]
    fn a_map_is_handed_down_range_by_range() {
        let map = "         0       1000          1\n         1     100000      65535\n";
        assert_eq!(same(map), "0 0 1\n1 1 65535\n");
    }
}
