//! Tests of `guests`.

use prism_daemon::internals::{GuestDrivers, MICROVM_DIR, select};
use prism_daemon::{GuestSettings, NodeConfig, VM_DIR};
use prism_types::NodeId;

fn selection(guests: GuestSettings, existing: &[&str]) -> (GuestDrivers, prism_worker::Config) {
    let dir = tempfile::tempdir().unwrap();
    for path in existing {
        std::fs::create_dir_all(dir.path().join(path)).unwrap();
        std::fs::write(dir.path().join(path).join("record"), "").unwrap();
    }
    let mut config = NodeConfig::new(dir.path().to_owned());
    config.guests = guests;
    let mut worker = prism_worker::Config::new(
        NodeId::new(1, 1),
        "a".parse().unwrap(),
        dir.path().join("worker"),
    );
    (select(&config, &mut worker).unwrap(), worker)
}

#[test]
fn only_a_node_with_the_vm_driver_has_a_default_pool() {
    for vm in [false, true] {
        let (drivers, worker) = selection(
            GuestSettings {
                vm,
                allow_emulation: true,
                ..GuestSettings::default()
            },
            &[],
        );
        assert_eq!(
            (drivers.vm, worker.storage_pools.len()),
            (vm, usize::from(vm))
        );
    }
}

#[test]
fn a_disabled_driver_still_manages_its_guests() {
    let (drivers, worker) = selection(GuestSettings::default(), &[VM_DIR, MICROVM_DIR]);
    assert!(drivers.vm && !drivers.microvm.unwrap().enabled);
    assert_eq!(worker.disabled_kinds, ["vm"]);
}

#[test]
fn a_driver_is_optional_unless_it_is_configured_or_has_guests() {
    let optional = |kernel: Option<&str>, existing: &[&str]| {
        let settings = GuestSettings {
            vm: true,
            microvm: true,
            kernel: kernel.map(Into::into),
            allow_emulation: true,
            ..GuestSettings::default()
        };
        selection(settings, existing).1.optional_kinds
    };
    assert_eq!(optional(None, &[]), ["vm", "microvm"]);
    assert_eq!(optional(Some("vmlinux"), &[]), ["vm"]);
    assert_eq!(optional(None, &[VM_DIR]), ["microvm"]);
}
