start_server; echo text > tool
for id in 1000 114762; do tar --owner "a:$id" --group "a:$id" -cf web/$id.tar tool; done
dockerfile 'COPY --chown=absent *.tar /' 'RUN for id in 1000 114762; do mkdir /$id && tar -xf $id.tar -C /$id || exit; done' \
  'RUN mv /1000 /renamed && ln -s tool /renamed/link && chown -h 1876110778:100000 /renamed/link && test $(stat -c %g /renamed/link) = 100000'
build 2> said; says 'no user absent' cat said
# As in a pulled image, the layers record every owner, and a sandbox sees the high ones as 65534.
same "$(in_image 'stat -c %u:%g /1000.tar /renamed/tool /114762/tool' | xargs)" '0:0 1000:1000 65534:65534'
prismctl image export web web.oci; mkdir layout; tar -xf web.oci -C layout
for blob in layout/blobs/sha256/*; do tar --numeric-owner -tvf "$blob" 2> /dev/null || true; done > entries
says '114762/114762 .* 114762/tool' cat entries
says '1876110778/100000 .* renamed/link' cat entries
same "$(in_image 'chown 100000 /tmp 2> /dev/null || echo refused')" refused
