#!/usr/bin/env bash
# Builds the guests for the VM tests from Debian 12's packages, once, and prints their directory:
#
#   kernel, modules/   the cloud kernel, for microVMs
#   debian.qcow2       a cloud image with cloud-init, sshd, the QEMU guest agent, Python and BusyBox
#
# Needs root, mmdebstrap, e2fsprogs, qemu-utils, syslinux, mtools, dosfstools and fdisk.
set -euo pipefail
umask 022
dir=/opt/prism-test/guests
new=$dir.new root=$dir.new/root
version=$(sha256sum <"$0")
if [ "$(cat "$dir/version" 2>/dev/null)" = "$version" ]; then
    echo "$dir"
    exit
fi

# The kernel package is only unpacked: installing it would build a large initrd, which is slow to emulate.
install_packages() {
    local mirror unpack
    mirror=$(apt-get indextargets --format '$(LABEL) $(REPO_URI)' 'Created-By: Packages' | awk '$1 == "Debian" && !seen++ { print $2 }')
    unpack='mkdir "$1/kernel" && chroot "$1" sh -ec "cd /kernel
        apt-get download \$(apt-cache depends linux-image-cloud-amd64 | grep -om1 \"linux-image-[0-9].*\")
        dpkg-deb -x *.deb ."'
    mmdebstrap --variant=apt --dpkgopt='path-exclude=/usr/share/'{man,doc,locale}'/*' --customize-hook="$unpack" \
        --include=systemd-sysv,udev,kmod,dbus,openssh-server,iproute2,ifupdown,isc-dhcp-client,sudo,e2fsprogs \
        --include=cloud-init,cloud-guest-utils,qemu-guest-agent,busybox-static bookworm "$root" "$mirror"
    release=$(basename "$root"/kernel/lib/modules/*)
    mkdir -p "$root/lib/modules"
    mv "$root/kernel/lib/modules/$release" "$root/lib/modules/"
    cp "$root/kernel/boot/vmlinuz-$release" "$new/kernel"
    rm -r "$root/kernel"
    chroot "$root" depmod "$release"
    cp -r "$root/lib/modules/$release" "$new/modules"
}

build_initrd() {
    local number=100 module
    mkdir -p "$root"/initrd/{dev,disk}
    for module in $(chroot "$root" modprobe -S "$release" --show-depends -a virtio_pci virtio_blk | awk '$1 == "insmod" && !seen[$2]++ { print $2 }'); do
        cp "$root/$module" "$root/initrd/$((number += 1)).ko"
    done
    cp "$root/bin/busybox" "$root/initrd/"
    printf '%s\n' '#!/busybox sh' '/busybox mount -t devtmpfs dev /dev' 'for module in /*.ko; do /busybox insmod $module; done' \
        '/busybox mount -t ext4 /dev/vda2 /disk' 'exec /busybox switch_root /disk /sbin/init' >"$root/initrd/init"
    chmod +x "$root/initrd/init"
    chroot "$root" sh -c 'cd initrd && busybox find . | busybox cpio -o -H newc' >"$new/initrd"
    rm -r "$root/initrd"
}

configure() {
    # NoCloud only, so that a guest never probes a metadata service. The rest saves emulation time.
    printf '%s\n' 'datasource_list: [NoCloud]' 'ssh_genkeytypes: [ed25519]' 'locale: false' 'apt: {preserve_sources_list: true}' \
        'grub_dpkg: {enabled: false}' >"$root/etc/cloud/cloud.cfg.d/99-test.cfg"
    rm -f "$root"/etc/ssh/ssh_host_* "$root"/etc/apt/sources.list "$root/var/lib/dbus/machine-id"
    truncate -s 0 "$root"/etc/{machine-id,resolv.conf}
    echo debian >"$root/etc/hostname"
    echo '127.0.0.1 localhost' >"$root/etc/hosts"
    chroot "$root" systemctl --quiet mask getty@tty1 getty-static systemd-pstore e2scrub_reap \
        {apt-daily,apt-daily-upgrade,dpkg-db-backup,e2scrub_all,fstrim}.timer
}

# A FAT partition with SYSLINUX, then the root partition, which cloud-init can grow.
build_image() {
    cd "$new"
    printf 'DEFAULT linux\nLABEL linux\nLINUX kernel\nINITRD initrd\nAPPEND console=ttyS0 root=/dev/vda2 rw quiet mitigations=off cryptomgr.notests no_timer_check\n' >syslinux.cfg
    mkfs.vfat -C boot 31744
    mcopy -i boot kernel initrd syslinux.cfg ::
    syslinux --install boot
    truncate -s 1G raw
    printf 'start=1MiB, size=31MiB, type=e, bootable\nstart=32MiB, type=83\n' | sfdisk -q raw
    dd if=/usr/lib/syslinux/mbr/mbr.bin of=raw conv=notrunc
    dd if=boot of=raw bs=1M seek=1 conv=notrunc
    mkfs.ext4 -qF -E offset=$((32 << 20)),nodiscard -d "$root" raw 992M
    qemu-img convert -f raw -O qcow2 raw debian.qcow2
    rm raw boot initrd syslinux.cfg
}

clean_up() {
    [ -d "$dir" ] || tail "$dir.log" >&3
    if mountpoint -q "$root"; then umount "$root"; fi
    rm -rf "$new" "$dir.log"
}

exec 3>&2
rm -rf "$dir" "$new"
mkdir -p "$root"
trap clean_up EXIT
mount -t tmpfs -o size=3G,mode=755 prism-guest "$root"
{
    install_packages
    build_initrd
    configure
    build_image
    umount "$root"
    rmdir "$root"
    echo "$version" >"$new/version"
    mv "$new" "$dir"
} >"$dir.log" 2>&1
echo "$dir"
