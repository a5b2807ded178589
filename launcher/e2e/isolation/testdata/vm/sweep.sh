# The tasks of one guest get their own inputs, and a clean directory. A stopped task resumes from its checkpoint.
mkdir in shared; echo one >in/1; echo two >in/2; echo slow >in/3; echo both >shared/file
cat >task.sh <<'END'
[ ! -e state ] || exec echo resumed
[ ! -e result ] && [ ! -e "$TMPDIR/used" ] && ! touch data/new 2>/dev/null || exit 9
cat "$1" data/file >result
touch "$TMPDIR/used"
grep -q slow "$1" || exit 0
echo 1 >new; mv new state
sleep 100
END
if zorilla run --image "$TINY" $FLAGS -j 1 --input shared:data:ro --each 'in/*' --walltime 15s --checkpoint state sh task.sh {}; then exit 1; fi
[ "$(cat zorilla-last/task-[12]/result | xargs)" = "one both two both" ]
zorilla rerun | grep resumed
