#!/usr/bin/env bash
# Usage: tiny.sh NAME FILE
# Writes a small raw disk for VM tests. Its lines on the serial console start with "guest: ".
#
#   idle       prints "ready", echoes its input and ignores the power button
#   count      increments a counter on its disk and prints "run N"
#   power_off  powers off
#   panic      prints "giving up" and signals a kernel panic
#   greet      Linux with DHCP; sends "hello" to clients of port 8080
#
# All but the last are boot sectors and only need binutils. `greet` needs the output of build.sh.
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

linux() {
    mkdir root
    cp /bin/busybox root/
    printf '%s\n' '#!/busybox sh' '[ $1 != bound ] || /busybox ifconfig eth0 $ip netmask $subnet' >root/lease
    echo '#!/busybox sh' >root/init
    for module in $(grep -E '/virtio_(pci|net)\.ko:' $guests/modules/modules.dep | tr -s ': ' '\n' | tac | awk '!seen[$0]++'); do
        cp "$guests/modules/$module" root/
        echo "/busybox insmod /${module##*/}" >>root/init
    done
    printf '/busybox %s\n' 'ifconfig eth0 up' 'udhcpc -q -s /lease' 'nc -ll -p 8080 -e /busybox printf hello' >>root/init
    chmod +x root/{init,lease}
    (cd root && find . | busybox cpio -o -H newc 2>/dev/null) >initrd
    printf 'DEFAULT linux\nLABEL linux\nLINUX kernel\nINITRD initrd\nAPPEND console=ttyS0 quiet mitigations=off cryptomgr.notests no_timer_check\n' >syslinux.cfg
    mkfs.vfat -C disk 24576 >/dev/null
    mcopy -i disk $guests/kernel initrd syslinux.cfg ::
    syslinux --install disk
}

if [ "$name" = greet ]; then linux; else boot_sector; fi
install -m 644 disk "$file"
