start_server; rules='network: ["good.test:80"]'
fails 'uses libvirt' tiny_vm "$rules"
tiny_vm "$rules" --queue --detach; soon says 'network.*libvirt' prismctl explain web
lacks . virsh list --all --name; wl rm web
soon lacks . find s1/data/worker/pool -mindepth 2
