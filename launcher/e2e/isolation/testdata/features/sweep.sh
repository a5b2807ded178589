# Tasks get their own inputs, the shared ones and clean directories, and their files come back.
mkdir in shared; echo one >in/1; echo two >in/2; echo both >shared/file
cat >task.sh <<'END'
[ ! -e result ] && [ ! -e "$TMPDIR/used" ] && ! touch data/new || exit 9
cat "$1" data/file >result
touch "$TMPDIR/used"
END
zorilla run $FLAGS -j 1 --out out --input shared:data:ro --each 'in/*' sh task.sh {}
[ "$(cat out/task-*/result | xargs)" = "one both two both" ]
