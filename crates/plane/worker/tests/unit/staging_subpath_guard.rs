//! Tests of the `staging::subpath_guard` module.

use std::sync::Arc;

use futures::FutureExt;
use prism_lifecycle::SavedInstance;
use prism_worker::internals::{SubpathGuard, VolumeKeys, writer_name};

#[test]
fn only_a_writable_mount_of_the_same_volume_blocks_docker() {
    let spec = prism_spec::parse_sandbox_wire(b"{}").unwrap();
    let mounted = VolumeKeys::from(["n.a".to_owned()]);
    for (key, read_only, blocks) in [
        ("n.a", false, true),
        ("n.a", true, false),
        ("n.b", false, false),
    ] {
        let mut record = SavedInstance::from_legacy(prism_types::InstanceId::new(1, 1), &spec);
        let volume =
            serde_json::json!({"name": "v", "at": "/v", "managed": key, "read_only": read_only});
        Arc::make_mut(&mut record.spec)
            .attached
            .volumes
            .push(serde_json::from_value(volume).unwrap());
        assert_eq!(writer_name(&record, &mounted).is_some(), blocks);
    }
}

#[test]
fn a_start_holds_back_only_its_own_volumes() {
    let guard = SubpathGuard::default();
    let lock = |key: &str| {
        guard
            .lock(&VolumeKeys::from([key.to_owned()]))
            .now_or_never()
    };
    let held = lock("n.a");
    assert!(lock("n.a").is_none() && lock("n.b").is_some());
    drop(held);
    assert!(lock("n.a").is_some());
}
