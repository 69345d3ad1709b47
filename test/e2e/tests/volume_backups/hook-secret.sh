start_server; add_repository; echo open-sesame | prismctl secret set word
volume create data --size 256Mi --node s1
apply "command: 'exec $nap', volumes: [{name: data, at: /data}], secrets: [{name: word, env: WORD}], update: {min_healthy: 100ms}"
fails 'denied=***' volume backup data --hook 'echo "denied=$WORD" >&2; false'
lacks sesame prismctl events
