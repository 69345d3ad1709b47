# Runs rights-probe.sh in the same image on both engines.
mkdir -p image/{bin,etc,opt,tmp}; cp /bin/busybox image/bin
for applet in $(busybox --list); do [ -e "image/bin/$applet" ] || ln -s busybox "image/bin/$applet"; done
printf 'root:x:0:0::/:/bin/sh\napp:x:70:70::/:/bin/sh\n' > image/etc/passwd
printf 'root:x:0:\napp:x:70:\n' > image/etc/group
cp "$repo/test/e2e/tests/stacks/rights-probe.sh" image/probe.sh
# BusyBox drops the privileges that it starts with, so these two come from the host.
for program in /usr/bin/id /bin/cat; do
    cp $program image/opt
    for library in $(ldd $program | grep -o '/[^ ]*'); do install -D "$library" "image$library"; done
done
chmod -R a+rX image; chmod u+s image/opt/id
python3 -c 'import os, struct; os.setxattr("image/opt/cat", "security.capability", struct.pack("<5I", 0x2000001, 0x400, 0, 0, 0))'
tar --xattrs --xattrs-include=security.capability -C image -c . | docker import - "$registry/rights:1"
docker push "$registry/rights:1"

cat > compose.yaml << END
x-base: &base {image: "$registry/rights:1", command: httpd -f -p 80, stop_grace_period: 1s, x-prism: {update: {min_healthy: 100ms}}}
services:
  app: {<<: *base, mem_limit: 64m}
  locked: {<<: *base, user: app, security_opt: [no-new-privileges]}
  frozen: {<<: *base, user: app, read_only: true}
END
for engine in docker prism; do
    prismctl stack up -p $engine --engine $engine
    wl exec $engine-app -- sh /probe.sh > $engine.txt
    soon says from-the-probe wl logs $engine-app
    same "$(wl exec $engine-locked -- /opt/id -u)" 70
    same "$(wl exec $engine-frozen -- /opt/id -u)" 0
    prismctl stack down $engine
done
denied() { sed -n 's/: no$//p' "$1.txt" | xargs; }
same "$(denied docker)" 'mount configure-network create-cgroup'
same "$(denied prism)" "$(denied docker) device-node write-proc"
