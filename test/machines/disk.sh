#!/usr/bin/env bash
# disk.sh SUITE: makes the disk of a virtual machine with that Debian (bullseye, bookworm, trixie) once, and prints its folder.
#
# The folder has `disk`, `kernel`, `initrd` and `key`, by which root and the account anna are logged in, and `files.tar`, the same as an
# image for containers. It lies in ${XDG_CACHE_HOME:-~/.cache}/prism-machines under a name that changes with this file. Needs root,
# mmdebstrap, e2fsprogs and openssh-client; packages come from where apt on this machine has its own.
set -eu
suite=$1
cache=${XDG_CACHE_HOME:-$HOME/.cache}/prism-machines
dir=$cache/$suite-$(sha256sum < "$0" | cut -c 1-12)
new=$cache/$suite-new root=$cache/$suite-new/root
mkdir -p "$cache"
# Two runs at once make one disk.
exec 9> "$cache/$suite.lock"
flock 9
if [ -d "$dir" ]; then
    echo "$dir"
    exit
fi

# Only what the checks need; no manuals. The kernel's package is unpacked and not installed: that would make a large initrd.
packages() {
    mirror=$(apt-get indextargets --format '$(LABEL) $(REPO_URI)' 'Created-By: Packages' | awk '$1 == "Debian" { print $2; exit }')
    kernel='cd "$1" && mkdir kernel && chroot . sh -ec "
        cd /kernel
        apt-get download \$(apt-cache depends linux-image-cloud-amd64 | sed -n \"s/.*Depends: \(linux-image-[0-9]\)/\1/p\" | head -n 1)
        dpkg-deb -x *.deb ."'
    mmdebstrap --variant=apt --dpkgopt='path-exclude=/usr/share/man/*' --dpkgopt='path-exclude=/usr/share/doc/*' \
        --dpkgopt='path-exclude=/usr/share/locale/*' --customize-hook="$kernel" --include=systemd-sysv,udev,kmod,dbus,\
dbus-user-session,libpam-systemd,openssh-server,iproute2,procps,ca-certificates,python3,uidmap,busybox-static "$suite" "$root" "$mirror"
}

# An initrd of a few modules, which mounts the disk. It also sets the address that QEMU gives to its guest.
kernel() {
    cp "$root"/kernel/boot/vmlinuz-* "$new/kernel"
    modules=$(find "$root/kernel" -path '*lib/modules/*' -prune)
    version=${modules##*/}
    mkdir -p "$root/lib/modules" "$root/initrd/dev" "$root/initrd/disk"
    mv "$modules" "$root/lib/modules/"
    rm -r "$root/kernel"
    chroot "$root" depmod "$version"
    for name in virtio_pci virtio_blk ext4 virtio_net; do
        chroot "$root" modprobe -S "$version" --show-depends "$name"
    done | awk '$1 == "insmod" && !seen[$2]++ { print $2 }' > "$new/modules"
    number=100
    while read -r module; do
        number=$((number + 1))
        case $module in
            *.xz) chroot "$root" busybox xzcat "$module" > "$root/initrd/$number.ko" ;;
            *) cp "$root/$module" "$root/initrd/$number.ko" ;;
        esac
    done < "$new/modules"
    cp "$root/bin/busybox" "$root/initrd/"
    cat > "$root/initrd/init" <<'END'
#!/busybox sh
/busybox mount -t devtmpfs dev /dev
for module in /*.ko; do /busybox insmod $module; done
/busybox ifconfig lo 127.0.0.1 up
/busybox ifconfig eth0 10.0.2.15 up
until /busybox mount -t ext4 /dev/vda /disk; do /busybox sleep 0.1; done
/busybox umount /dev
exec /busybox switch_root /disk /sbin/init
END
    chmod +x "$root/initrd/init"
    mknod "$root/initrd/dev/console" c 5 1
    chroot "$root" sh -c 'cd initrd && busybox find . | busybox cpio -o -H newc' > "$new/initrd"
    rm -r "$root/initrd"
}

# Accounts, and no services that a test does not need.
settings() {
    ssh-keygen -q -t ed25519 -N '' -C prism-machines -f "$new/key"
    chroot "$root" useradd --create-home --shell /bin/bash anna
    for home in root home/anna; do
        install -D -m 644 "$new/key.pub" "$root/$home/.ssh/authorized_keys"
    done
    echo "$suite" > "$root/etc/hostname"
    printf '127.0.0.1 localhost %s\n' "$suite" > "$root/etc/hosts"
    chroot "$root" systemctl --quiet mask getty@tty1 serial-getty@ttyS0 systemd-timesyncd systemd-hwdb-update systemd-pstore \
        apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer e2scrub_reap fstrim.timer logrotate.timer
}

rm -rf "$cache/$suite"-*
mkdir -p "$root"
log=$cache/$suite.log
end() {
    [ -d "$dir" ] || tail "$log" >&2
    # It is mounted still if a step failed.
    if mountpoint -q "$root"; then umount "$root"; fi
    rm -rf "$new"
}
trap end EXIT
# In memory, where nothing waits for a disk.
mount -t tmpfs -o size=3G prism-machine "$root"
{
    packages
    kernel
    settings
    tar -C "$root" --numeric-owner --exclude=./lib/modules --exclude=./usr/lib/modules -cf "$new/files.tar" .
    mkfs.ext4 -q -O ^has_journal -d "$root" "$new/disk" 4G
    umount "$root"
    rmdir "$root"
    mv "$new" "$dir"
} > "$log" 2>&1
echo "$dir"
