start_server
for instruction in 'COPPY a b' 'RUN --mount=type=ssh,required true' 'ADD http://127.0.0.1/a.git /' 'RUN <<END' \
    'RUN --mount=type=secret,id=absent,required true'; do
    dockerfile 'RUN true' "$instruction"; fails Dockerfile:3 build
done
same "$(prismctl build ls -o json | field 'len(items)')" 0

echo ignored | tee web/ignored > web/.dockerignore
for instruction in 'COPY absent /' 'COPY ignored /' 'COPY Dockerfile /usr/'; do
    dockerfile "$instruction"; fails Dockerfile:2 build
done
lacks '^web' prismctl image ls

echo 2.7 > apps/flask/.python-version; fails .python-version prismctl deploy apps/flask --image host --build-network none
