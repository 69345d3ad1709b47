dockerfile 'COPY version /' 'RUN cp /version /built'
echo '--- {job: show, build: web, command: cat /built}' > job.yaml
run_versions() { for version; do echo "$version" > web/version; says "COMPLETED .* $version$" prismctl run job.yaml; done; }
[[ $(prismctl doctor) = *remote-only* ]] || run_versions local-one local-two
start_server; run_versions one two

echo '--- {sandbox: box, build: web}' > sandbox.yaml; prismctl apply sandbox.yaml
same "$(inside 'cat /built')" two

write_server three; echo "--- {workload: web, build: ., publish: ['8080:8000'], update: {min_healthy: 100ms}}" > web/workload.yaml
deploy web; answers three
