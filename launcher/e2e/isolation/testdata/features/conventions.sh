# In an image, the worker is the user and starts in its project. Its changes to the image are discarded.
[ -n "$IMAGE" ] || skip 'needs an image'
mkdir sub; echo input >sub/file
if [ "$DRIVER" = vm ]; then # the worker is root, and a missing program is in vm/failures.sh
	[ "$(zorilla run $FLAGS sh -c 'id -un; cat sub/file; test ! -e /usr/bin/gcc' | xargs)" = "root input" ]
	refused --bind run $FLAGS --bind /usr/include:/data:ro true
	exit
fi
[ "$(zorilla run $FLAGS sh -c 'id -un; cat sub/file; echo x >$HOME/.x; echo x >/tmp/x; test ! -e /usr/bin/gcc' | xargs)" = "alice input" ]
zorilla run $FLAGS --array 1-4 sh -c 'test ! -e /etc/new && touch /etc/new && rm /usr/bin/python3'
[ "$(zorilla run $FLAGS --bind /usr/include:/data:ro sh -c '! touch /data/new && ls /data/stdio.h')" = /data/stdio.h ]
zorilla run $FLAGS gcc 2>&1 | grep 'the image has no program gcc'
