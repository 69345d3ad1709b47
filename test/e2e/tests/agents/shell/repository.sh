# A service on a worker needs a loaded image, an upload, a secret and a volume. An agent is in a step.
. ./ledger.sh
start_server; launch ledger; held_at second
worker s1 w1; prismctl node cordon s1; load_image loaded
echo secret | prismctl secret set word
echo 'test -e /data/id || cat /proc/sys/kernel/random/uuid > /data/id
echo $(cat /version /data/id) $(echo $WORD | tr a-z A-Z); exec sleep 600' > serve.sh
echo '{workload: db, image: tools, user: "0", command: [sh, serve.sh], files: [serve.sh], grace: 1s,
    secrets: [{name: word, env: WORD}], resources: {cpu: 50m, memory: 64Mi},
    volumes: [{name: data, at: /data, size: 16Mi, keep: true}]}' > db.yaml
seen() { prismctl workload logs db | grep -oE 'loaded .+ SECRET$'; }
prismctl workload apply db.yaml; soon seen; before=$(seen)

echo 'a long passphrase' > key; echo 'another passphrase' > wrong
prismctl repository add main "$PWD/repository" --passphrase-file key
prismctl volume schedule --cluster --every 1h
says 'backed up volume data' prismctl backup --repository main
power_off w1; power_off s1; release second; unset 'pid[s1]' 'pid[w1]'; rm -rf s1 w1
files() { find repository -type f -not -path '*/locks/*' | sort; }
stored=$(files)

serve new --bootstrap --name=new --serf="$(address)"; use new; healthy new new
restore() { prismctl restore --repository "$PWD/repository" --drill --passphrase-file "$@"; }
fails passphrase restore wrong

# An interrupted restore leaves the service waiting.
prismctl restore --repository "$PWD/repository" --drill --passphrase-file key --nodes 2 2> said & client=$!
soon grep -q 'waiting for 2 nodes' said; kill $client; wait $client || true
soon prismctl node cordon new
fails 'not restored: volume data' restore key; says '^db .* 0/1' prismctl workload ls

worker new w2
restore key --nodes 2 | tee report; grep -q '^restored volume data .* old' report
soon seen; same "$(seen)" "$before"
prismctl node uncordon new
settles ledger PARKED; agent release --all; check_ledger
same "$(files)" "$stored"
