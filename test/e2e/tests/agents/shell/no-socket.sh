program() {
    cat > /agent/look <<'END'
for root in / /proc/[0-9]*/root; do
    if [ -S "$root/run/prism-agent/agent.sock" ]; then exit 0; fi
done
exit 7
END
    step without '"command": {"argv": ["sh", "/agent/look"], "socket": false}'
    if reply_has '"exit_code":7'; then effect hidden; else effect "$reply"; fi
    step with '"command": {"argv": ["sh", "/agent/look"]}'
    if reply_has '"exit_code":0'; then effect visible; fi
    call complete '{}'
}
start_server
launch looker; completes looker; same "$(effects)" 'hidden visible'
