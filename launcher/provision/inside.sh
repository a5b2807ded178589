# Runs on a compute node. It finds the pilot that a batch job has started, and connects
# standard input and output to the pilot's socket.
# Arguments: session, the job ID in the pilot's environment, socket. If the socket is "bring",
# it instead delivers the pilot binary from standard input to the waiting start script, through
# the filter in an optional fourth argument.
tries=0
while [ $tries -lt 20 ]; do
	for dir in /proc/[0-9]*; do
		[ -O "$dir" ] || continue
		case $(tr '\0' ' ' <"$dir/cmdline" 2>/dev/null) in
		*" agent $1 "*) ;;
		*) continue ;;
		esac
		tr '\0' '\n' <"$dir/environ" 2>/dev/null | grep -qxF "GAT_JOB=$2" || continue
		if [ "$3" = bring ]; then
			[ -e "$dir/cwd/start" ] || exit 0
			umask 077
			${4:-cat} >"$dir/cwd/part" && exec mv "$dir/cwd/part" "$dir/cwd/pilot"
			exit 1
		fi
		socket=./$3-${dir#/proc/}
		[ -S "$dir/cwd/$socket" ] && cd -P "$dir/cwd" && exec "$dir/exe" attach "$socket"
	done
	tries=$((tries + 1))
	sleep 0.5 2>/dev/null || sleep 1
done
exit 69
