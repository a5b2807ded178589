set +e +f +u +x
unset CDPATH GREP_OPTIONS
gat_nl='
'
gat_cr=$(printf '\r')
PATH=${PATH:-/usr/local/bin:/usr/bin:/bin}
export PATH
gat_path=$PATH gat_dir=

# gat_catch: forwards signals to the processes that gat_wait waits for.
gat_catch() {
	gat_pid= gat_early=
	for gat_s in TERM USR1 USR2 XCPU HUP INT; do
		(trap : "$gat_s") 2>/dev/null && trap "gat_pass $gat_s" "$gat_s"
	done
}

# gat_pass SIGNAL: forwards the signal, now or once the processes are known.
# It creates a marker file for gat_run, whose current directory is gat_dir.
gat_pass() {
	[ -z "$gat_dir" ] || true >./.signal
	if [ -n "$gat_pid" ]; then kill -"$1" $gat_pid; else gat_early=$1; fi
} 2>/dev/null

# gat_wait PID...: waits for the processes and sets gat_s to their highest exit status.
gat_wait() {
	gat_pid=$* gat_worst=0
	[ -z "$gat_early" ] || gat_pass "$gat_early"
	for gat_p; do
		while :; do
			wait "$gat_p"
			gat_s=$?
			kill -0 "$gat_p" 2>/dev/null || break
		done
		[ "$gat_s" -le "$gat_worst" ] || gat_worst=$gat_s
	done
	gat_s=$gat_worst
}
