//! Tests against the real kernel. All traffic stays in namespaces that the tests create.

mod fixture;
mod lifecycle;
mod shortcuts;
mod traffic;

#[test]
fn everything_also_works_without_root() {
    if fixture::is_root() {
        let output = fixture::unprivileged(&mut std::process::Command::new("/proc/self/exe"))
            .output()
            .unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stdout)
        );
    }
}
