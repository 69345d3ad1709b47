//! Tests a rolling upgrade from the released version.

use prism_e2e::TestEnv;

#[test]
fn three_servers_upgrade_one_at_a_time_and_lose_nothing() {
    let released = std::env::var_os("PRISM_RELEASED_BIN_DIR")
        .expect("PRISM_RELEASED_BIN_DIR names the released binaries; `cargo xtask test` sets it");
    let released = std::fs::canonicalize(released).expect("PRISM_RELEASED_BIN_DIR exists");
    let place = TestEnv::new();
    std::os::unix::fs::symlink(released, place.work().join("released")).expect("a new link");
    place.bash(concat!(
        include_str!("operations/machines.sh"),
        include_str!("upgrade.sh")
    ));
}
