#!/usr/bin/env bash
# enter.sh ROOT TOOLCHAIN COMMAND...: runs a command with ROOT as its root directory and TOOLCHAIN at /rust.
# It must start as the first process of new mount, network and PID namespaces.
set -euo pipefail
root=$1 toolchain=$2
shift 2

ip link set lo up
mount --bind "$root" "$root"
cd "$root"
mkdir rust old
mount --bind -o ro "$toolchain" rust
mount -t proc proc proc
mount --rbind /sys sys
mount -t tmpfs -o mode=755 tmpfs run

# The devices of a booted Debian, where udev opens the TUN device to every account.
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/{null,zero,full,random,urandom,tty,fd,std*} dev
mkdir dev/{net,pts}
mkdir -m 1777 dev/shm
mknod -m 666 dev/net/tun c 10 200
mknod -m 666 dev/ptmx c 5 2
mount -t devpts -o gid=5,mode=620 devpts dev/pts

# A chroot would not do, because the kernel refuses user namespaces in one.
pivot_root . old
hash -r
umount --lazy /old
# This shell stays as PID 1 to reap orphans.
"$@" || exit
