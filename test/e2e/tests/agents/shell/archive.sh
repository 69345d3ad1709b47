program() {
    for number in $(seq 12); do
        if begin "step-$number"; then effect "$number"; finish "step-$number" "\"result of $PRISM_AGENT\""; fi
        reply_has '"state":"COMPLETED"'
    done
    outgrow
    case $PRISM_AGENT in
        message) step wait '"receive": {"subject": "go"}' ;;
        approval) step wait '"approval": {"prompt": "Continue?"}' ;;
        timer) step wait '"sleep": {"for": "55s"}' ;;
    esac
    step step-1; call complete "{\"result\": $reply}"
}
start_server
agents=(message approval timer)
for name in "${agents[@]}"; do launch "$name" 'idle_after: 200ms'; done
# Results this small reach the blob store only inside an archive.
for name in "${agents[@]}"; do soon grep -r "result of $name" s1/data/worker/agent-data; done
step_has message step-12 result 'result of message'
crash s1; serve s1

agent send message hello --subject go; agent approve approval
for name in "${agents[@]}"; do completes "$name"; has "$name" result.result "result of $name"; done
same "$(wc -l < outside/effects)" 36
