//! The baseline: QEMU with Prism's uncompressed kernel, machine options and kernel parameters. It has no disks, loads no
//! modules, and its init is BusyBox's `echo`.

use std::io::{BufRead, BufReader};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use prism_driver_microvm::boot::{BootCache, GuestKernel};
use prism_vm_protocol::machine::{Accelerator, Boot, Machine, MonitorKind};
use prism_vmm::{MonitorConfig, probe};

use super::{BUSYBOX, MEMORY_MIB};
use crate::shell::Shell;

const GREETING: &str = "hello-from-init";
const BOOT_TIMEOUT: Duration = Duration::from_secs(120);

pub struct BareQemu {
    pub emulated: bool,
    command: Command,
}

impl BareQemu {
    pub fn new(shell: &Shell, kernel: &GuestKernel) -> Result<Self> {
        let qemu = probe::monitor(MonitorKind::Qemu, true).map_err(anyhow::Error::msg)?;
        shell.time(&format!(
            "cp {BUSYBOX} echo; ls echo | {BUSYBOX} cpio -o -H newc > initramfs"
        ))?;
        let machine = Machine {
            accelerator: match qemu.emulated {
                true => Accelerator::Emulated {
                    tsc_khz: probe::tsc_khz(),
                },
                false => Accelerator::Kvm,
            },
            cpus: 1,
            nested_virtualization: false,
            memory_mib: MEMORY_MIB,
            boot: Boot::Kernel {
                kernel: BootCache::new(shell.home().join("bare")).kernel(kernel)?,
                initramfs: shell.home().join("initramfs"),
                parameters: ["rdinit=/echo", "--", GREETING].map(String::from).into(),
            },
            disks: Vec::new(),
            interfaces: Vec::new(),
            shares: Vec::new(),
        };
        let config = MonitorConfig {
            program: qemu.path,
            machine,
            sockets: shell.home().to_owned(),
            restore: None,
        };
        Ok(Self {
            emulated: qemu.emulated,
            command: prism_vmm::create(MonitorKind::Qemu, config)?.command()?,
        })
    }

    /// Times a boot from the spawn to the init's output.
    pub fn time_boot(&self) -> Result<Duration> {
        let (console, output) = UnixStream::pair()?;
        console.set_read_timeout(Some(BOOT_TIMEOUT))?;
        let start = Instant::now();
        let mut qemu = Command::new(self.command.get_program())
            // With -S, the guest would wait for a QMP command.
            .args(self.command.get_args().filter(|word| *word != "-S"))
            .stdin(Stdio::null())
            .stdout(OwnedFd::from(output))
            .spawn()?;
        let elapsed = wait_for_greeting(&console).map(|()| start.elapsed());
        qemu.kill()?;
        qemu.wait()?;
        elapsed
    }
}

fn wait_for_greeting(console: &UnixStream) -> Result<()> {
    let (mut console, mut text) = (BufReader::new(console), String::new());
    while console
        .read_line(&mut text)
        .context("cannot read the bare guest's console")?
        > 0
    {
        if text.contains(GREETING) {
            return Ok(());
        }
    }
    bail!("the bare guest exited before its init ran: {text}")
}
