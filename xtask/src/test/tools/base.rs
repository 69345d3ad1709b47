//! The programs that every test may use.

/// The programs of a minimal Debian with a C compiler, Git and Python, without those that only Debian has.
/// The `fresh` group runs the tests on such a system.
pub const BASE_PROGRAMS: &[&str] = &[
    "bash dash sh",
    // coreutils
    "[ arch b2sum base32 base64 basename cat chgrp chmod chown chroot cksum comm cp csplit cut date dd df dirname du echo env
     expand expr factor false fmt fold groups head id install join link ln ls md5sum mkdir mkfifo mknod mktemp mv nice nl nohup
     nproc numfmt od paste printenv printf pwd readlink realpath rm rmdir seq sha1sum sha256sum sha512sum shred shuf sleep sort
     split stat stdbuf stty sum sync tac tail tee test timeout touch tr true truncate tsort tty uname uniq unlink wc whoami yes",
    "awk cmp diff egrep fgrep find grep gunzip gzip hostname sed tar tput which xargs zcat",
    // util-linux
    "chrt dmesg fallocate findmnt flock getopt ionice ipcmk ipcrm ipcs losetup lscpu mount mountpoint pivot_root prlimit renice rev runuser script
     setpriv setsid su taskset umount",
    "chpasswd groupadd nologin useradd",
    // The C library and compiler
    "getconf getent iconv ldconfig ldd locale ar as cc gcc ld nm objcopy readelf strip",
    "git git-receive-pack git-upload-archive git-upload-pack python3",
];
