start_server
# with_seed TEXT
with_seed() {
    dockerfile "RUN mkdir /seed && echo $1 > /seed/log" 'FROM host' \
        'RUN --mount=type=cache,target=/cache,from=0,source=/seed echo ran >> /cache/log && cp /cache/log /'
}
with_seed one; build; build; same "$(in_image 'cat /log' | xargs)" 'one ran'
dockerfile "$(sed 1d web/Dockerfile)" 'RUN --mount=type=cache,target=/cache,from=0,source=/seed cp /cache/log /kept'
build; same "$(in_image 'cat /kept' | xargs)" 'one ran'
with_seed two; build; same "$(in_image 'cat /log' | xargs)" 'two ran'
