# An agent that stops in its second step, after changing files and committing to its database.
program() {
    cd /agent
    # One connection stays open, so committed rows exist only in the write-ahead log.
    mkfifo /tmp/queries /tmp/rows
    /outside/sqlite-query "$PRISM_AGENT_DB" < /tmp/queries > /tmp/rows &
    exec 3> /tmp/queries 4< /tmp/rows
    sql() { echo "$1" >&3; read -r row <&4; }

    if begin first; then
        sql 'pragma journal_mode = wal;'
        sql "create table ledger(step); insert into ledger values ('first'); select 1;"
        mkdir -m 700 private empty; seq 50000 > private/numbers; chmod 400 private/numbers
        ln -s private/numbers link; echo first > notes; touch doomed
        effect first; finish first
    fi
    if begin second "$retry"; then
        effect_key >> /outside/keys
        test -s agent.db-wal
        # These two fail if anything remains of an earlier attempt.
        rm doomed; mkdir new
        sql "insert into ledger values ('second'); select 1;"; echo second >> notes
        effect second; hold second; finish second
    fi
    sql 'select group_concat(step) from ledger;'
    call complete "{\"result\": \"$row $(stat -Lc %a link)\"}"
}

check_ledger() {
    completes ledger; has ledger result 'first,second 400'; step_has ledger second attempt 2
    same "$(effects)" 'first second second'; same "$(sort -u outside/keys | wc -l)" 1
    agent state ledger --out saved
    same "$(sqlite-query saved/agent.db 'pragma integrity_check; select count(*) from ledger')" $'ok\n2'
    same "$(< saved/notes)" $'first\nsecond'; seq 50000 | cmp - saved/link; test -d saved/empty
}
