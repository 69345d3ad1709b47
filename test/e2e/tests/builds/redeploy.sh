start_server
write_server one; deploy web --env COLOUR=green; answers one; first_url=$url
write_server two; deploy web; answers two
same "$url" "$first_url"; same "$(in_web 'echo $COLOUR')" green
prismctl build logs web > /dev/null; fails 'in use' prismctl image rm web

write_server three 'RUN exit 7'; fails Dockerfile:5 prismctl deploy web
answers two; has revision 2

write_server four; echo 'release: exit 9' > web/Procfile; echo Procfile > web/.dockerignore
ends 1 prismctl deploy web; answers two; ends 1 prismctl wait workload/web
