start_server
write_server one; echo 'worker: while sleep 0.1; do cat /site/index.html > /data/seen; done' > web/Procfile
printf 'A=1\r\nB="two words"\r\n' > prod.env
deploy web --volume /data --env-file prod.env; answers one
soon says one in_web 'cat /data/seen'; in_web 'echo kept > /data/file'

write_server two; deploy web; answers two; soon says two in_web 'cat /data/seen'
wl rollback web; answers one; soon says one in_web 'cat /data/seen'

builds=$(prismctl build ls -o json | field 'len(items)')
prismctl env set web C=3; prismctl env unset web A; answers one
same "$(in_web 'echo "${A-none} $B $C $(cat /data/file)"')" 'none two words 3 kept'
same "$(prismctl build ls -o json | field 'len(items)')" "$builds"
fails 'rolled back' prismctl deploy web -e D=4; answers one

# The printed settings are a prism.yaml that changes nothing.
deploy web; answers two; revision=$(get revision)
prismctl app get web --settings > web/prism.yaml; deploy web; has revision "$revision"
echo 'replica: 2' >> web/prism.yaml; fails 'replicas' prismctl deploy web

wl rm web --volumes; soon lacks web wl ls; lacks web prismctl volume ls
