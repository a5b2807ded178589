# The guard is a background process that removes a session's directory once it has been unused
# for the lease. That happens if the launcher dies before an agent starts, or together with
# all agents. If the directory has undelivered results, the guard leaves it and exits.
# It runs in the base directory, which its caller has entered. The functions gat_enter,
# gat_remove and holds_results are defined above.
# Arguments: "zorilla-guard", the directory's path with a final slash, the lease in seconds,
# another scratch directory (may be empty): while the session has a directory there, the
# first counts as in use.
watch() {
	path=${2%/} lease=$3 beside=$4 here=$(uname -n) uid=$(id -u)
	dir=./${path##*/} base=${path%/*}
	trap '' HUP INT QUIT TERM
	tick=$((lease / 5))
	[ $tick -le 5 ] || tick=5
	[ $tick -ge 1 ] || tick=1
	seen= idle=0 tries=0
	while sleep $tick; [ -d "$dir" ] && [ $tries -lt 3 ]; do
		if used; then
			seen= idle=0
			continue
		fi
		now=$(ls -lnA "$dir" 2>/dev/null)
		if [ "$now" != "$seen" ]; then # an upload is in progress, or a pilot without a hub still runs
			seen=$now idle=0
			continue
		fi
		idle=$((idle + tick))
		[ $idle -ge "$lease" ] || continue
		if holds_results "$dir"; then
			rm -f "$dir/guard-$here" # lets the next launcher start another guard
			return
		fi
		gat_remove "$dir"
		rmdir "../${base##*/}"
		idle=0 tries=$((tries + 1))
	done
	# The last agent renames the directory to remove it. On NFS that fails while it has files open there.
	for renamed in "$dir".*; do
		[ -d "$renamed" ] || continue
		sleep $tick
		gat_remove "$renamed"
		rmdir "../${base##*/}"
	done
}

# used succeeds if an agent is running in the directory. Each agent holds a lock and records its
# start time and host name, because hosts may share the directory.
used() {
	if [ -n "$beside" ]; then
		for other in "$beside/zorilla-$uid" "$beside/zorilla-$uid".????????; do
			(gat_enter "$other" && [ -d "$dir" ]) && return
		done
		return 1
	fi
	for f in "$dir"/agent-*; do
		[ -f "$f" ] || continue
		{ read -r started; read -r host; } <"$f"
		[ "$host" = "$here" ] || return 0
		pid=${f##*-}
		[ -d /proc/1 ] || { kill -0 "$pid" && return; continue; }
		read -r stat <"/proc/$pid/stat" || continue
		set -- ${stat##*) }
		[ "$1" = Z ] || [ "${20}" != "$started" ] || return 0
	done
	[ -f "$dir/lock" ] && command -v flock || return
	flock -xn "$dir/lock" true
	[ $? = 1 ] # another status means that the file system has no locks
}

watch "$@" </dev/null >/dev/null 2>&1
exit
