short_timeouts; start_server; servers s1 s2 s3; workers=(s2 s3)
for node in s2 s3; do healthy s1 $node; done
leader=$(prismctl peer ls -o json | field '[peer.name for peer in items if peer.leader][0]')
if [ "$leader" = s2 ]; then survivor=s3; else survivor=s2; fi
export XDG_CONFIG_HOME=$PWD/$survivor
dockerfile 'RUN echo one > /version'; build --node "$leader"
start_endless_build --node $survivor

crash "$leader"; client_fails; soon build_has reason lost; soon ends 1 naps
offline $survivor "$leader"; same "$(in_image 'cat /version')" one
dockerfile 'RUN echo two > /version'; build; same "$(in_image 'cat /version')" two
serve "$leader"
