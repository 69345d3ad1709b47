#!/usr/bin/env bash
# run.sh BINARIES MONITOR[=PROGRAM]...: runs checks.sh for each monitor, in a VM that has a working /dev/kvm.
#
#     run.sh target/release qemu firecracker=/usr/local/bin/firecracker
#
# QEMU's emulation includes AMD's SVM, so the host needs no KVM. The VM is the Debian guest of test/guests/build.sh. It has
# no network device, and its disk writes are discarded. Prints one `ok` or `FAILED` line for each check.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin
here=$(dirname "$0") guests=/opt/prism-test/guests binaries=$1
shift
run=$(mktemp -d) machine=
trap 'set +e; [ -z "$machine" ] || { kill "$machine" && wait "$machine"; } 2> /dev/null; rm -rf "$run"' EXIT
trap 'exit 143' TERM INT HUP
files=$run/files

# install_program FILE PATH: adds a program and its libraries to the files that are copied into the VM's root.
install_program() {
    install -D "$1" "$files/root$2"
    for library in $(ldd "$1" 2> /dev/null | grep -o '/[^ ]*'); do
        install -D "$library" "$files/root/usr/${library#/usr/}"
    done
}

# The VM's second disk has Prism, the monitors and the checks, and room for the data directory.
build_disk() {
    local monitor
    mkdir -p "$files"/{bin,root/usr/share}
    cp "$binaries"/{prismd,prismctl,prism-vm} "$files/bin/"
    cp "$guests/kernel" "$here"/{init,checks}.sh "$here/../e2e/tests/guests/microvm.sh" "$files/"
    for monitor in "$@"; do
        if [ "$monitor" = qemu ]; then
            install_program "$(command -v qemu-system-x86_64)" /usr/bin/qemu-system-x86_64
            mkdir "$files/root/usr/share/qemu"
            cp -L /usr/share/{qemu,seabios}/*.{bin,rom} "$files/root/usr/share/qemu/" 2> /dev/null || true
        else
            install_program "${monitor#*=}" "/usr/local/bin/${monitor%%=*}"
        fi
        echo "${monitor%%=*}" >> "$files/monitors"
    done
    mke2fs -qt ext4 -O ^has_journal -d "$files" "$run/disk" 8G > /dev/null
}

# Starts init.sh instead of systemd, which takes long to emulate.
build_initramfs() (
    mkdir -p "$run"/initramfs/{dev,disk}
    cd "$run/initramfs"
    cp /bin/busybox .
    number=100
    for module in $(grep -E '/(virtio_pci|virtio_blk)\.ko:' "$guests/modules/modules.dep" | tr -d : |
        ./busybox awk '{ for (i = NF; i; i--) if (!seen[$i]++) print $i }'); do
        cp "$guests/modules/$module" "$((number += 1)).ko"
    done
    printf '%s\n' '#!/busybox sh' '/busybox mount -t devtmpfs dev /dev' 'for module in /*.ko; do /busybox insmod $module; done' \
        '/busybox mount -t ext4 /dev/vda2 /disk' '/busybox mount -t ext4 /dev/vdb /disk/srv' \
        'exec /busybox switch_root /disk /bin/bash /srv/init.sh' > init
    chmod +x init
    ./busybox find . | ./busybox cpio -o -H newc > ../initramfs.cpio 2> /dev/null
)

build_disk "$@"
build_initramfs
# An emulated guest cannot calibrate its time stamp counter, which runs at the host's rate: half of its BogoMIPS.
tsc_khz=$(awk '$1 == "bogomips" { printf "%d", $3 * 500; exit }' /proc/cpuinfo)
timeout 3000 qemu-system-x86_64 -accel tcg,thread=single -cpu max,la57=off,erms=off,fsrm=off -smp 1 -m 4G \
    -nodefaults -display none -no-reboot -kernel "$guests/kernel" -initrd "$run/initramfs.cpio" \
    -append "console=ttyS0 quiet panic=-1 mitigations=off norandmaps tsc=reliable tsc_early_khz=$tsc_khz no_timer_check cryptomgr.notests" \
    -drive "file=$guests/debian.qcow2,format=qcow2,if=virtio,snapshot=on" -drive "file=$run/disk,format=raw,if=virtio,cache=unsafe" \
    -serial "file:$run/console" < /dev/null &
machine=$!
wait "$machine" || true
machine=
tr -d '\r' < "$run/console" | tee "$run/output"
grep -qx 'all checks ran' "$run/output" || { echo 'FAILED the VM stopped before the last check'; exit 1; }
! grep -q '^FAILED ' "$run/output"
