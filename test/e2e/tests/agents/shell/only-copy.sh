. ./two-servers.sh etcd
# Like a server without power, a stopped one leaves its connections open.
kill -STOP "${pid[s2]}"; agent send notes go; waits_in notes second
prismctl node uncordon s2; power_off s2; halt s1; serve s2; use s2; healthy s2 s2
fails 'may have the only copy' prismctl peer rm s1

if [ "$1" = lost ]; then
    prismctl peer rm s1 --accept-data-loss; lacks '^s1 ' prismctl peer ls
else
    serve s1; soon grep -rqx two s2/data/worker/agent-data
    healthy s2 s1; prismctl peer rm s1; check_notes
fi
