# No container survives its pilot, which the worker finds among the processes of its test host.
# The test looks for leftovers afterwards.
cat >kill.sh <<'END'
setsid sleep 1000 &
for process in /proc/[0-9]*; do
	if tr '\0' ' ' <"$process/cmdline" | grep -q '^[^ ]*zorilla[^ ]* agent'; then
		echo killing
		sleep 1
		kill -KILL "${process#/proc/}"
	fi
done
wait
END
timeout 100 zorilla run $FLAGS --on-failure cancel sh kill.sh | grep killing
