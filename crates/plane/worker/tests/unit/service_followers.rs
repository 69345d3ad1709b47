//! Tests of the `service::followers` module.

use std::fs;

use prism_runtime::BootMs;
use prism_worker::internals::LogFollowers;

#[test]
fn the_file_says_where_the_slowest_is() {
    let dir = tempfile::tempdir().unwrap();
    let followers = LogFollowers::default();
    let moves = |way, now| {
        let stream = (dir.path(), "stdout");
        followers.moves(stream, way, (1600, BootMs(now))).unwrap();
    };
    let wanted = |now| {
        let text = fs::read_to_string(dir.path().join("stdout.readers")).unwrap();
        prism_runtime::first_wanted(&text, BootMs(now))
    };
    moves((0, 0), 1);
    assert_eq!(wanted(2), Some(0));
    moves((0, 500), 3);
    assert_eq!(wanted(4), Some(500));
    // Another one.
    moves((0, 0), 5);
    assert_eq!(wanted(6), Some(0));
    moves((0, 700), 7);
    assert_eq!(wanted(8), Some(500));
    // The one at 500 is not heard of any more.
    moves((700, 900), 40_000);
    assert_eq!(wanted(40_001), Some(900));
    assert_eq!(wanted(80_000), None);
    followers
        .leaves((dir.path(), "stdout"), 900, BootMs(41_000))
        .unwrap();
    assert_eq!([wanted(47_000), wanted(49_000)], [Some(900), None]);
}
