# A path from the user's home directory appears under $HOME, in each task. Files that are left there fail the run.
if [ "$DRIVER" = vm ]; then
	refused --bind run $FLAGS --bind '~/.config/tool:ro' true
else
	zorilla run sh -c 'mkdir -p ~/.config/tool && echo tuned >~/.config/tool/rc'
	echo 'set -e; cat ~/.config/tool/rc; test ! -e ~/.config/mark; touch ~/.config/mark' >task.sh
	zorilla run $FLAGS --bind '~/.config/tool:ro' --array 1-2 -j 1 sh task.sh >got || echo failed >>got
	zorilla run $FLAGS --bind '~/.config/tool:ro' sh -c 'cat ~/.config/tool/rc' >>got || echo failed >>got
	zorilla run sh -c 'rm ~/.config/tool/rc; rmdir ~/.config/tool ~/.config'
	[ "$(xargs <got)" = "tuned tuned tuned" ]
fi

# The commands are in files, because an output path in an argument would be moved to the results.
echo 'mkdir -p ~/results ~/.cache && echo 1 | tee ~/results/model.txt ~/.cache/file "$TMPDIR/file"' >home.sh
zorilla run $FLAGS sh home.sh 2>said && exit 1
grep 'discarded: [^ ]*/results/model.txt$' said

# An image has none of the host's variables.
[ -n "$IMAGE" ] || exit 0
[ "$(zorilla run $FLAGS --set 'setup=export SITE=1' --env GIVEN=2 sh -c 'echo $SITE$SSH_CLIENT$GIVEN')" = 2 ]

# Files that are left in the image are named too, unlike those in the working directory.
echo 'mkdir /output && echo 1 | tee /output/lost.txt kept.txt /tmp/file' >layer.sh
zorilla run $FLAGS sh layer.sh 2>said && exit 1
grep -e 'discarded: /output/lost.txt$' -e 'no writable layer' said
