start_server; mkdir site
for setting in 'network: ["good.test:80"]' 'publish: ["8080:80"]' 'volumes: ["site:/site"]'; do
    ends 1 tiny_vm "$setting" 2> error; says "${setting%%:*}.*libvirt" cat error
    lacks . virsh list --all --name; wl rm web
done
soon lacks . find s1/data/worker/pool -mindepth 2
