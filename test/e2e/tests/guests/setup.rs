//! Tests the operator's side of microVMs: `doctor`, emulation, namespaces and ordinary accounts.

use prism_e2e::{TIMEOUT, TestEnv};
use prism_test_kit::{long, needs};
use serde_json::Value;

use super::{GUESTS, microvm_script, with_busybox};
use crate::attachments::{AS_USER, on_machine_as};

/// Returns the virtualisation checks by name.
fn doctor(allow_emulation: bool, kernel: &str) -> Value {
    let place = TestEnv::new();
    let mut command = place.command("prismctl");
    command
        .args(["doctor", "-o", "json"])
        .env("PRISM_ALLOW_EMULATION", allow_emulation.to_string())
        .env("PRISM_MICROVM_KERNEL", format!("{GUESTS}/{kernel}"))
        .env("PRISM_MICROVM_MODULES", format!("{GUESTS}/modules"));
    let report = place.launch(command).wait(TIMEOUT).expect(0).json();
    let checks = report["virtualization"]
        .as_array()
        .expect("a list of checks")
        .iter();
    checks
        .map(|check| (check["name"].as_str().expect("a name"), check.clone()))
        .collect()
}

#[test]
fn doctor_reports_guests_as_working_only_with_kvm_or_allowed_emulation() {
    let (strict, allowed) = (doctor(false, "kernel"), doctor(true, "kernel"));
    let has_kvm = strict["kvm"]["works"].as_bool().unwrap();
    for name in ["qemu", "vm", "microvm"] {
        assert_eq!(strict[name]["works"], has_kvm, "{strict}");
        assert_eq!(allowed[name]["works"], true, "{allowed}");
        let is_emulated = allowed[name]["found"].to_string().contains("emulated");
        assert_eq!(is_emulated, !has_kvm, "{allowed}");
    }
    for name in ["firecracker", "cloud-hypervisor"] {
        assert!(has_kvm || allowed[name]["works"] == false, "{allowed}");
    }
}

#[test]
fn doctor_names_a_missing_kernel() {
    let check = &doctor(true, "absent")["microvm"];
    assert_eq!(check["works"], false, "{check}");
    assert!(check["lost"].to_string().contains("/absent"), "{check}");
}

/// The private `/dev` has no `kvm`.
#[test]
#[needs(iproute2)]
fn microvm_work_is_refused_without_kvm_unless_emulation_is_allowed() {
    let lines = r#"unset PRISM_ALLOW_EMULATION
fails PRISM_ALLOW_EMULATION prismctl run --isolation microvm -- true
first; export XDG_CONFIG_HOME=$PWD/s1; healthy s1 s1
fails microvm sb create; fails microvm prismctl job submit --isolation microvm -- true
says allow-emulation prismctl node get s1"#;
    on_machine_as(AS_USER, "", &microvm_script(lines));
}

#[test]
fn a_namespace_can_require_microvms() {
    with_busybox(
        r#"prismctl sandbox create --name old; fails sandbox prismctl namespace set default --require-microvm
sb stop old; prismctl namespace set default --require-microvm
refused() { fails 'requires microVMs' "$@"; }
refused prismctl sandbox create; refused sb start old; refused prismctl run -- true; refused apply 'command: sleep 600'
job "command: cat $boot_id"; is_guest_boot_id "$(prismctl job logs it)"
prismctl namespace set default --require-microvm=false; sb start old"#,
    );
}

#[test]
#[long]
#[needs(namespaces)]
fn an_ordinary_account_forks_sandboxes_and_runs_jobs() {
    let lines = r#"first; export XDG_CONFIG_HOME=$PWD/s1; healthy s1 s1; load_busybox
create_box; box_has guest.emulated true; guest box 'touch f; chown 1234 f'
fork=$(sb fork box); same "$(guest $fork 'stat -c %u /bin/sh f' | xargs)" '0 1234'; sb rm box $fork
echo input > in; image=host job 'files: [in], outputs: [out], command: cp in out'
prismctl job files it -d got; cmp in got/out; says emulat prismctl job get it"#;
    on_machine_as(AS_USER, "", &microvm_script(lines));
}
