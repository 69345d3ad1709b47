#!/usr/bin/env bash
# Usage: tiny.sh NAME FILE
# Writes a small raw disk for VM tests. Its lines on the serial console start with "guest: ".
#
#   idle       prints "ready", echoes its input and ignores the power button
#   count      increments a counter on its disk and prints "run N"
#   power_off  powers off
#   panic      prints "giving up" and signals a kernel panic
#   greet      Linux with DHCP; sends "hello" to clients of port 8080
#   serve      like greet; also echoes UDP on port 7, and keeps copying `in` to `out` in two volumes
#
# The boot sectors only need binutils. The two Linux guests need the output of build.sh.
set -euo pipefail
name=$1 file=$(realpath -m "$2") guests=/opt/prism-test/guests PATH=$PATH:/usr/sbin
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cd "$work"

boot_sector() {
    as --32 -o sector.o <<END
        .code16
        cli
        xor %ax, %ax
        mov %ax, %ds
        mov %ax, %es
        jmp $name

idle:   mov \$ready, %si
        call print
1:      mov \$0x3fd, %dx        # Line status of COM1
        in %dx, %al
        test \$1, %al
        jz 1b
        mov \$0x3f8, %dx
        in %dx, %al
        call put
        jmp 1b

count:  incb digit
        mov \$0x0301, %ax       # Writes this sector back
        mov \$0x7c00, %bx
        mov \$1, %cx
        xor %dh, %dh
        int \$0x13
        mov \$run, %si
        call print
        jmp halt

power_off:
        mov \$0x604, %dx        # ACPI PM1 control
        mov \$0x2000, %ax
        out %ax, %dx
        jmp halt

panic:  mov \$last, %si
        call print
        mov \$0x505, %dx        # pvpanic
        mov \$1, %al
        out %al, %dx
halt:   hlt
        jmp halt

print:  cli
        lodsb
        call put
        cmp \$10, %al
        jne print
        ret
put:    mov \$0x3f8, %dx
        out %al, %dx
        ret

ready:  .ascii "guest: ready\n"
last:   .ascii "guest: giving up\n"
run:    .ascii "guest: run "
digit:  .ascii "0\n"
        .org 510
        .word 0xaa55
END
    ld -m elf_i386 -Ttext 0x7c00 -e 0x7c00 --oformat binary -o disk sector.o
    truncate -s 1M disk
}

add_servers() {
    cc -static -s -o root/udp-echo -x c - <<'END'
#include <netinet/in.h>
int main(void) {
    struct sockaddr_in peer = {AF_INET, htons(7)};
    socklen_t size = sizeof peer;
    char data[512];
    int fd = socket(AF_INET, SOCK_DGRAM, 0), count;
    bind(fd, (void *)&peer, size);
    while ((count = recvfrom(fd, data, sizeof data, 0, (void *)&peer, &size)) >= 0)
        sendto(fd, data, count, 0, (void *)&peer, size);
}
END
    cat >>root/init <<'END'
/busybox mknod /dev/null c 1 3
/udp-echo &
for tag in volume0 volume1; do
    /busybox mkdir $tag
    /busybox mount -t virtiofs $tag $tag && while /busybox cp $tag/in $tag/out; do /busybox sleep 1; done &
done
END
}

linux() {
    mkdir root
    cp /bin/busybox root/
    printf '%s\n' '#!/busybox sh' '[ $1 != bound ] || /busybox ifconfig eth0 $ip netmask $subnet' >root/lease
    echo '#!/busybox sh' >root/init
    for module in $(grep -E "/($1)\.ko:" $guests/modules/modules.dep | tr -s ': ' '\n' | tac | awk '!seen[$0]++'); do
        cp "$guests/modules/$module" root/
        echo "/busybox insmod /${module##*/}" >>root/init
    done
    if [ "$name" = serve ]; then add_servers; fi
    printf '/busybox %s\n' 'ifconfig eth0 up' 'udhcpc -q -s /lease' 'nc -ll -p 8080 -e /busybox printf hello' >>root/init
    chmod +x root/{init,lease}
    (cd root && find . | busybox cpio -o -H newc 2>/dev/null) >initrd
    printf 'DEFAULT linux\nLABEL linux\nLINUX kernel\nINITRD initrd\nAPPEND console=ttyS0 quiet mitigations=off cryptomgr.notests no_timer_check\n' >syslinux.cfg
    mkfs.vfat -C disk 24576 >/dev/null
    mcopy -i disk $guests/kernel initrd syslinux.cfg ::
    syslinux --install disk
}

case $name in
greet) linux 'virtio_pci|virtio_net' ;;
serve) linux 'virtio_pci|virtio_net|virtiofs' ;;
*) boot_sector ;;
esac
install -m 644 disk "$file"
