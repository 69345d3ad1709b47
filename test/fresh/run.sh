#!/usr/bin/env bash
# run.sh root|newcomer: runs the README's two commands as that account, in a new clone of the last commit and in a minimal Debian 12
# with only Rust, a C compiler, Git and Python. Needs root and mmdebstrap, which uses this host's Debian mirror.
#
# The system has no network, so it gets this host's Rust toolchain and a copy of the downloaded crates.
set -euo pipefail
[[ $# = 1 && $1 =~ ^(root|newcomer)$ ]] || { echo "usage: $0 root|newcomer" >&2; exit 2; }
account=$1 home=/root
[ "$account" = root ] || home=/home/$account
here=$(cd "$(dirname "$0")" && pwd)
cd "$here/../.."
umask 022
root=$(mktemp -d)
trap 'rm -rf --one-file-system "$root"' EXIT
trap 'exit 143' TERM INT HUP

mirror=$(apt-get indextargets --format '$(LABEL) $(REPO_URI)' 'Created-By: Packages' | awk '$1 == "Debian" && !seen++ { print $2 }')
unshare --mount mmdebstrap --quiet --variant=minbase --include=gcc,libc6-dev,git,python3 bookworm "$root" "$mirror"
chmod 755 "$root"
printf '127.0.0.1 localhost %s\n::1 localhost\n' "$(hostname)" > "$root/etc/hosts"
[ "$account" = root ] || chroot "$root" useradd --create-home --uid 4242 "$account"

cargo fetch --quiet --locked
mkdir -p "$root$home/.cargo/registry"
cp -r "${CARGO_HOME:-$HOME/.cargo}"/registry/{cache,index} "$root$home/.cargo/registry"
git clone --quiet --no-hardlinks . "$root$home/prism"
chroot "$root" chown -R "$account:" "$home"
chmod 700 "$root$home"

unshare --mount --net --pid --kill-child "$here/enter.sh" "$root" "$(rustc --print sysroot)" \
    setpriv --reuid "$account" --regid "$account" --init-groups \
    env -i -C "$home/prism" HOME="$home" USER="$account" LANG=C.UTF-8 PATH=/rust/bin:/usr/local/bin:/usr/bin:/bin CARGO_NET_OFFLINE=true \
    bash -exc 'cargo run -- run examples/digits/sweep.yaml; cargo xtask test'
