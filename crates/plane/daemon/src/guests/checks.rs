//! Checks whether this host can run guests. Blocking.

use std::path::Path;

use prism_runtime::Capability;
use prism_vm_protocol::machine::MonitorKind;
use prism_vmm::probe::{self, InstalledMonitor};

use super::GuestSettings;

impl GuestSettings {
    /// The results for KVM, each monitor and both kinds of guest.
    pub fn checks(&self) -> Vec<Capability> {
        let kvm = probe::kvm().map(|()| "hardware virtualisation".to_owned());
        let monitors = probe::MONITORS.map(|kind| {
            let found = probe::monitor(kind, self.allow_emulation);
            (kind.name(), found.map(|monitor| describe(&monitor)))
        });
        let kinds = [("vm", self.check_vm()), ("microvm", self.check_microvm())];
        let all = [("kvm", kvm)].into_iter().chain(monitors).chain(kinds);
        all.map(|(name, result)| Capability {
            name: name.to_owned(),
            works: result.is_ok(),
            found: result.clone().unwrap_or_default(),
            lost: result.err().unwrap_or_default(),
            required: false,
        })
        .collect()
    }

    /// Describes the monitors that can run microVMs.
    ///
    /// # Errors
    /// The reason why microVMs cannot run.
    pub fn check_microvm(&self) -> Result<String, String> {
        // A probe uses neither directory.
        let mut config = self.microvm_config(Path::new(""), Path::new(""));
        config.enabled = true;
        let support = prism_driver_microvm::probe(&config)?;
        Ok(Vec::from_iter(support.monitors.iter().map(describe)).join("; "))
    }

    fn check_vm(&self) -> Result<String, String> {
        let qemu = probe::monitor(MonitorKind::Qemu, self.allow_emulation)?;
        probe::helper()?;
        prism_driver_vm::check_tools().map_err(|e| e.to_string())?;
        Ok(describe(&qemu))
    }
}

fn describe(monitor: &InstalledMonitor) -> String {
    let cpu = if monitor.emulated { "emulated" } else { "KVM" };
    format!("{} {} ({cpu})", monitor.kind, monitor.version)
}
