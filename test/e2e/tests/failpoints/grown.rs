//! A store with an almost full log, built once and copied for each case.

use std::fs;
use std::path::Path;
use std::sync::OnceLock;

use prism_e2e::{Oracle, Server, TestEnv};

use super::work;

/// Number of segments at which the log counts as long.
const SEGMENTS: u64 = 4;
/// Segment offset, in bytes, from which a few more jobs fill the segment.
const NEARLY_FULL_BYTES: u64 = 14 << 20;

struct LargeStore {
    server: Server,
    oracle: Oracle,
}

/// Reads the active segment's number and write offset from the store's `tail` file.
pub fn tail(place: &TestEnv) -> (u64, u64) {
    let bytes = fs::read(place.data().join("store/tail")).expect("a store has a tail");
    let number = |offset: usize| {
        u64::from_le_bytes(
            bytes[offset..offset + 8]
                .try_into()
                .expect("eight bytes are there"),
        )
    };
    (number(0), number(8))
}

fn build_large_store() -> LargeStore {
    let mut server = Server::start();
    let mut oracle = Oracle::new(server.api(), "grown").expect("a token");
    let api = server.api().clone();
    while tail(&server.place) < (SEGMENTS, NEARLY_FULL_BYTES) {
        let failures = work::large_jobs(&mut oracle, &api, 1);
        assert!(failures.is_empty(), "{failures:?}");
    }
    oracle
        .check(&api, prism_e2e::ExpectedSandboxes::Live)
        .expect("nothing failed yet");
    server.stop().expect(0);
    LargeStore { server, oracle }
}

/// Copies the large store into an empty environment and returns its oracle.
pub fn copy_into(place: &TestEnv) -> Oracle {
    static LARGE_STORE: OnceLock<LargeStore> = OnceLock::new();
    let store = LARGE_STORE.get_or_init(build_large_store);
    copy(&store.server.place.data(), &place.data());
    // The copies share tokens, so one that reused the port of a failed copy would accept its requests.
    fs::remove_file(place.data().join("port")).expect("a server keeps its port");
    store.oracle.clone()
}

/// Copies a directory. Full segments are immutable, so they are hard-linked.
fn copy(from: &Path, to: &Path) {
    let is_full_segment = |path: &Path| {
        let number = path
            .file_stem()
            .and_then(|s| s.to_str()?.parse::<u64>().ok());
        path.extension().is_some_and(|e| e == "seg") && number.is_some_and(|n| n < SEGMENTS)
    };
    fs::create_dir_all(to).expect("our own directory can be written");
    for entry in fs::read_dir(from).expect("our own directory can be read") {
        let entry = entry.expect("our own directory can be read");
        let (path, target) = (entry.path(), to.join(entry.file_name()));
        match entry.file_type().expect("it is there") {
            kind if kind.is_dir() => copy(&path, &target),
            kind if !kind.is_file() => {}
            _ if is_full_segment(&path) => {
                fs::hard_link(&path, &target).expect("it is on one file system")
            }
            _ => drop(fs::copy(&path, &target).expect("our own directory can be written")),
        }
    }
}
