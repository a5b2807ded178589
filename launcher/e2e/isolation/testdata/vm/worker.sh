# A worker has its files and standard streams, ignores no signal, and dies of its own.
echo input >file; echo piped >stdin
cat >work.sh <<'END'
cat file - >result
echo problem >&2
grep SigIgn /proc/self/status
kill -SEGV $$
END
zorilla run $FLAGS --stdin stdin sh work.sh || status=$?
[ "$status" = 139 ]
[ "$(xargs <zorilla-last/worker-0/result)" = "input piped" ]
grep "SigIgn.*0000$" zorilla-last/worker-0/stdout
grep problem zorilla-last/worker-0/stderr
