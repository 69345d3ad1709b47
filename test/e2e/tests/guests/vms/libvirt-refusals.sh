start_server; mkdir site
for setting in 'network: ["good.test:80"]' 'publish: ["8080:80"]' 'volumes: ["site:/site"]'; do
    fails 'uses libvirt' tiny_vm "$setting"
    tiny_vm "$setting" --queue --detach; soon says "${setting%%:*}.*libvirt" prismctl explain web
    lacks . virsh list --all --name; wl rm web
done
soon lacks . find s1/data/worker/pool -mindepth 2
