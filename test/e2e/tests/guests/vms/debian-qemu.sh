# Runs in the network of attachments/world.sh.
start_server; mkdir site; echo v1 > site/index.html
echo '{workload: db, command: "echo rows > index.html; exec busybox httpd -f -p 8000", ports: [8000], grace: 1s,
    python: none, resources: {cpu: 100m, memory: 32Mi}}' > db.yaml
wl apply db.yaml
cat >> web.yaml << 'END'
volumes: ["site:/site"]
publish: ["8080:8000"]
network: ["good.test:80"]
END
check_network() {
    soon serves; same "$(wl exec db -- curl -fsS -m 60 web:8000)" v1
    same "$(in_vm 'for url in db:8000 good.test other.test 11.0.0.3 good.test:81; do
        echo $(timeout 30 busybox wget -qO- $url || echo blocked); done' | xargs)" 'rows hello blocked blocked blocked'
}

boot_debian; has instances.0.guest.monitor qemu; check_guest; start_httpd; check_network
survives_daemon_crash serves; check_network; check_console
heals_after kill -9 "$(qemu_pid)"; start_httpd; check_network
ssh=$(get instances.0.guest.ssh)
stops_gracefully; remove_vm
soon lacks " $ssh |:8080 " ss -Hltn; same "$(xargs < site/starts)" 'started started'
