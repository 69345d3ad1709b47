program() {
    if begin pay; then echo pay >> /agent/steps; effect pay; hold pay; finish pay; fi
    once ship
}
start_server; launch mover; held_at pay; worker s1 w1
prismctl node drain s1 --detach; release pay
completes mover; has mover node_name w1
same "$(effects)" 'pay ship'; same "$(agent state mover steps)" $'pay\nship'
