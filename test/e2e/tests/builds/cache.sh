start_server
echo one > web/bound; echo one > web/code; echo ignored > web/.dockerignore
cat > web/Dockerfile <<'END'
FROM host AS first
RUN --mount=type=bind,source=bound,target=/input --mount=type=cache,target=/cache cat /input >> /cache/runs && cp /cache/runs /
FROM host
COPY --from=first /runs /
COPY . /app
END
first_image=$(build)
touch -d 2001-02-03 web/{bound,code,ignored}; same "$(build)" "$first_image"

# Each execution of RUN appends a line to the cache mount.
echo two > web/code; build; same "$(in_image 'cat /runs /app/code' | xargs)" 'one two'
echo new > web/bound; build; build --no-cache; same "$(in_image 'cat /runs' | xargs)" 'one new new'
