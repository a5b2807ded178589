# The worker is the user, has a throw-away layer and a large /tmp, and gets its input, variables and binds.
cat >look.sh <<'END'
[ "$(id -un)" = alice ]
[ ! -e /home/alice/.ssh ]
[ ! -e /new ]
touch /new /etc/new
head -c 100000000 /dev/zero >/tmp/large
[ -e /mnt/host/passwd ]
if touch /mnt/host/new; then exit 1; fi
echo "$ODD" >"$HOME/.odd"
cat "$HOME/.odd" -
END
echo input >input
zorilla run $FLAGS --array 1-4 --stdin input --bind /etc:/mnt/host:ro --env 'ODD=$(a) "b"' sh -e look.sh >said 2>log || { cat log; exit 1; }
[ "$(grep -cF '$(a) "b"' said)" = 4 ]
[ "$(grep -c input said)" = 4 ]
grep "runs with its $ENGINE" log

# The exit status and the fatal signal are those of the program.
zorilla run $FLAGS sh -c 'exit 7' 2>&1 | grep 'status 7'
zorilla run $FLAGS sh -c 'kill -SEGV $$' 2>&1 | grep SIGSEGV
zorilla run $FLAGS --array 1-9 absent 2>&1 | grep 'the image has no program absent'

# A stopped worker gets SIGTERM, and has time to handle it.
zorilla run $FLAGS sh -c 'trap "sleep 1; echo saved; exit" TERM; echo ready; sleep 60 & wait' >said &
until grep -q ready said; do kill -0 $!; sleep 0.1; done
kill $!
wait
grep saved said
