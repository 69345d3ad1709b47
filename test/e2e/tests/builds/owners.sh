start_server; echo text > tool
for id in 1000 114762; do tar --owner "a:$id" --group "a:$id" -cf web/$id.tar tool; done
dockerfile 'COPY --chown=absent *.tar /' 'RUN for id in 1000 114762; do mkdir /$id && tar -xf $id.tar -C /$id || exit; done'
build 2> said; says 'no user absent' cat said
same "$(in_image 'stat -c %u:%g /1000.tar /1000/tool /114762/tool' | xargs)" '0:0 1000:1000 0:0'
# Other programs cannot set such an owner, and learn that.
for command in 'chown 100000 /x' 'chown -R 100000:100000 /x' 'tar -xf 114762.tar && chgrp 100000 tool'; do
  dockerfile 'COPY *.tar /' "RUN mkdir /x && $command"; fails 'Invalid argument' build
done
