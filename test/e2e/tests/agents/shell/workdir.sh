mkdir -p project/replaced; cd project; cp ../outside/http-request .
for name in edited deleted upgraded replaced/old; do echo old > $name; done
cat > edit.sh <<'END'
echo new >> edited; echo new >> upgraded; rm -r deleted replaced; mkdir replaced; echo new > replaced/new
echo kept > setup/report
chmod 0 replaced/new; touch /root/lost /tmp/scratch a.log /agent/a.log; mkfifo /agent/pipe
END
cat ../client.sh - > main.sh <<'END'
http=./http-request
mkdir setup || exit 1
[ ! -e setup/report ] || exit 1
step edit '"command": {"argv": ["sh", "edit.sh"]}'
step one '"receive": {}'
if begin note; then echo note >> edited; finish note; fi
step spawn '"command": {"argv": ["sh", "-c", "(until [ -e /tmp/go ]; do sleep .05; done; touch late) > /dev/null 2>&1 &"]}'
mkdir beside || exit 1
touch /tmp/go; until [ -e late ]; do sleep .05; done
step two '"receive": {}'
call complete "{\"result\": \"$(echo $(ls -A /agent) $(find * -type f ! -name '*.sh' ! -name http-request | sort) $(cat edited upgraded))\"}"
END
cd ..; start_server
flags=(--project project --python none --memory 256Mi --idle-after 200ms --ignore '*.log' -- sh main.sh)
agent run app --detach "${flags[@]}"; waits_in app one
has app '[warning.split()[0] for warning in warnings]' '["/agent/pipe","/root/lost"]'
says 'warning: /root/lost' agent get app
says 'warning: /root/lost' eval 'agent logs app 2>&1'

agent send app go; waits_in app two
echo newer > project/upgraded; agent upgrade app "${flags[@]}"; agent send app go; completes app
has app result 'edited late replaced/new setup/report upgraded upgraded.before-upgrade old new note newer'
says 'an upgrade replaced /work/upgraded' agent get app
