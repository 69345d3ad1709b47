//! Describes a guest's virtual hardware and the settings of its init.

use std::{io, mem};

use prism_driver::DriverResult;
use prism_jail::Jail;
use prism_runtime::{Launch, guest_net};
use prism_spec::vcpu_count;
use prism_vm_protocol::guest::{GuestNetwork, GuestSetup, RootLayer};
use prism_vm_protocol::machine::{
    Accelerator, Boot, Disk, Interface, MacAddress, Machine, MonitorKind, NetworkBackend,
};
use prism_vm_protocol::shim::{GuestConfig, prefixed_env};
use prism_vmm::FIRECRACKER_MAX_CPUS;
use prism_vmm::probe::{InstalledMonitor, tsc_khz};

use crate::factory::GuestOptions;
use crate::mounts::{GuestLayout, MountPlan};
use crate::profile::{MACHINE_REVISION, MachineProfile};
use crate::snapshot::BootFiles;
use crate::support::{has_virtiofs, select_monitor};
use crate::{MicroVmConfig, MicroVmSupport, random_bytes};

const WRITABLE_DISK: u8 = 0;
const ROOT_DISK: u8 = 1;
const UPLOAD_DISK: u8 = 2;
/// The first byte of a locally administered unicast address.
const LOCAL_MAC: u8 = 0x02;
/// The memory below the kernel's load address, and for its early allocations.
const BOOT_RESERVE_MIB: u64 = 32;

pub(crate) fn select_machine<'a>(
    config: &MicroVmConfig,
    support: &'a MicroVmSupport,
    launch: &Launch,
    mounts: &MountPlan<'_>,
    options: &GuestOptions,
) -> DriverResult<(&'a InstalledMonitor, MachineProfile)> {
    let required = mounts.required_share();
    let shares_work = |kind| mounts.prefers_shares() && has_virtiofs(kind);
    let cpus = vcpu_count(options.resources.cpu);
    let preferred = |kind| match &options.restore {
        Some(saved) => saved.profile.monitor == kind,
        None if cpus > FIRECRACKER_MAX_CPUS => kind != MonitorKind::Firecracker,
        None => shares_work(kind),
    };
    let monitor = select_monitor(
        &support.monitors,
        options.monitor,
        required.as_deref(),
        preferred,
    )?;
    let mut profile = MachineProfile {
        revision: MACHINE_REVISION,
        monitor: monitor.kind,
        version: monitor.version.clone(),
        emulated: monitor.emulated,
        nested: config.allow_nested_virtualization,
        cpus,
        memory_mib: options.resources.memory.0 >> 20,
        network: launch.network.is_some() || launch.service.is_some(),
        shared: required
            .or_else(|| shares_work(monitor.kind).then(|| "the uploaded directory".to_owned())),
        image: options.image.clone(),
    };
    if let Some(saved) = &options.restore {
        profile.inherit(&saved.profile);
    }
    Ok((monitor, profile))
}

/// A guest without disks and mounts.
pub(crate) fn base_layout(
    mut jail: Jail,
    launch: &Launch,
    profile: &MachineProfile,
) -> GuestLayout {
    let mut program = launch.program.clone();
    if let Some(program) = &mut program {
        // Variables can hold secrets, and the configuration is written to disk.
        jail.env = prefixed_env(&mem::take(&mut program.env));
        jail.stdin = program.stdin || program.tty.is_some();
    }
    jail.tap = profile.network;
    let setup = GuestSetup {
        network: profile.network.then_some(GuestNetwork {
            address: guest_net::GUEST,
            prefix: guest_net::PREFIX,
            gateway: guest_net::GATEWAY,
        }),
        workload: launch.workload.clone(),
        pids: launch.limits.pids,
        nofile: launch.limits.nofile,
        ..GuestSetup::default()
    };
    GuestLayout {
        jail,
        guest: GuestConfig {
            setup,
            hostname: launch.hostname.clone(),
            program,
            mux_version: profile.mux_version(),
            ..GuestConfig::default()
        },
        shares: Vec::new(),
        work_layers: Vec::new(),
    }
}

/// A guest whose boot files overlap in memory hangs before it can print anything.
fn check_memory(memory_mib: u64, files: &BootFiles) -> io::Result<()> {
    // The kernel frees the initramfs only after unpacking it.
    let bytes = files.kernel.metadata()?.len() + 2 * files.initramfs.metadata()?.len();
    let needed = BOOT_RESERVE_MIB + bytes.div_ceil(1 << 20);
    if memory_mib < needed {
        return Err(io::Error::other(format!(
            "its kernel needs at least {needed}Mi of memory, but it has {memory_mib}Mi; raise `resources.memory`"
        )));
    }
    Ok(())
}

/// Mounts the boot files in the jail and completes the guest's root. Call this after adding mounts.
pub(crate) fn build_machine(
    layout: &mut GuestLayout,
    profile: &MachineProfile,
    files: &BootFiles,
    writable: Disk,
) -> io::Result<Machine> {
    check_memory(profile.memory_mib, files)?;
    let (jail, setup) = (&mut layout.jail, &mut layout.guest.setup);
    let mut disks = vec![
        writable,
        Disk::raw(jail.mount(&files.root, "root", true), true),
    ];
    if let Some(uploads) = &files.uploads {
        disks.push(Disk::raw(jail.mount(uploads, "uploads", true), true));
        setup.layers.push(RootLayer::Disk(UPLOAD_DISK));
    }
    // The shim puts the copied layers first.
    setup.upload_layers = layout.guest.copied_layers.len() + setup.layers.len();
    setup.layers.push(RootLayer::Disk(ROOT_DISK));
    setup.scratch_disk = Some(WRITABLE_DISK);
    let mut mac = random_bytes()?;
    mac[0] = LOCAL_MAC;
    let interface = profile.network.then(|| Interface {
        mac: MacAddress(mac),
        backend: NetworkBackend::Tap(guest_net::TAP.to_owned()),
    });
    Ok(Machine {
        accelerator: match profile.emulated {
            true => Accelerator::Emulated { tsc_khz: tsc_khz() },
            false => Accelerator::Kvm,
        },
        cpus: profile.cpus,
        nested_virtualization: profile.nested,
        memory_mib: profile.memory_mib,
        boot: Boot::Kernel {
            kernel: jail.mount(&files.kernel, "kernel", true),
            initramfs: jail.mount(&files.initramfs, "initramfs", true),
            parameters: Vec::new(),
        },
        disks,
        interfaces: interface.into_iter().collect(),
        shares: mem::take(&mut layout.shares),
    })
}
