start_server
mkdir -p web/{docs,_astro,.well-known}
for page in index docs/index about 404; do echo "$page" > "web/$page.html"; done
seq 50000 > web/app.js; : > web/empty.txt; echo hashed > web/_astro/a.js; echo private > web/.hidden; echo public > web/.well-known/a
ln -s /serve.py web/link
echo '{app: web, env: {TOKEN: private}}' > web/prism.yaml
deploy web --image host
python3 site_client.py "${url#http://}"
fails 404 python3 -c 'import sys, urllib.request as r; r.urlopen(sys.argv[1])' "$url/prism.yaml"

# A copy is stale after a change that keeps the size and the date.
etag() { python3 -c 'import sys, urllib.request as r; print(r.urlopen(sys.argv[1]).headers["ETag"])' "$url/$1"; }
before=$(etag about) unchanged=$(etag app.js)
echo ABOUT > web/about.html; touch -r web/index.html web/about.html
deploy web
[ "$(etag about)" != "$before" ]; same "$(etag app.js)" "$unchanged"

echo TOKEN=private > web/env.production
fails 'add env.production to .dockerignore' prismctl deploy web --env-file web/env.production
