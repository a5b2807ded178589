# Kills a session's processes, removes its files, and prints a "left" line for each
# item that remains. The function gat_remove is defined above.
# Arguments: base directory, name of the session's directory, pilot binary to
# remove (may be empty), tenths of a second to wait for agents to leave.
base=$1 dir=$1/$2 binary=$3 grace=$4
gat_tell=yes

# agents prints the PIDs of the session's agents that still run on this host. Each agent
# writes its PID and start time to the session's directory, which hosts may share.
agents() {
	for f in "$dir"/agent-*; do
		[ -f "$f" ] || continue
		pid=${f##*-}
		[ -r "/proc/$pid/stat" ] || { [ ! -d /proc/1 ] && kill -0 "$pid" 2>/dev/null && echo "$pid"; continue; }
		read -r started <"$f" 2>/dev/null
		stat=$(cat "/proc/$pid/stat" 2>/dev/null)
		set -- ${stat##*) }
		[ "$1" != Z ] && [ "${20}" = "$started" ] && echo "$pid"
	done
}

# ending prints the PIDs of agents that have removed their directory and are about to exit.
ending() {
	for f in $(grep -ls "$dir/" /proc/[0-9]*/cmdline 2>/dev/null); do
		pid=${f#/proc/}
		case $(tr '\0' ' ' <"$f" 2>/dev/null) in
		"$dir/"*" agent "*) echo "${pid%/*}" ;;
		esac
	done
}

# guards prints the PIDs of the guard processes, which remove the directory after the lease.
guards() {
	for f in $(grep -ls "$dir/" /proc/[0-9]*/cmdline 2>/dev/null); do
		pid=${f#/proc/}
		case $(tr '\0' ' ' <"$f" 2>/dev/null) in
		*" zorilla-guard $dir/ "*) echo "${pid%/*}" ;;
		esac
	done
}

# strays prints the PIDs of processes whose working directory is or was below the session's.
# These are orphans of workers whose supervisors were killed. A process with a terminal is
# skipped, because it is a user's interactive shell or command.
strays() {
	for pid in $(ls -l /proc/[0-9]*/cwd 2>/dev/null | grep -F -- "-> $dir/" | sed 's#.* /proc/\([0-9]*\)/.* -> .*#\1#' | sort -u); do
		stat=$(cat "/proc/$pid/stat" 2>/dev/null)
		set -- ${stat##*) }
		[ "$5" = 0 ] && [ "$1" != Z ] && echo "$pid"
	done
}

case $2 in
s-????????) ;;
*) echo "not the name of a session directory: $2" >&2; exit 1 ;;
esac
[ ! -e "$dir" ] || [ "$grace" = 0 ] || sleep 0.02 2>/dev/null # usually enough
tries=0
while [ -e "$dir" ] && [ $tries -lt "$grace" ]; do
	# An agent writes its PID file at startup. If none has after half a second, stop waiting.
	[ $tries -ge 5 ] && [ -z "$(agents)" ] && break
	sleep 0.1 2>/dev/null || sleep 1
	tries=$((tries + 1))
done
for sig in TERM KILL; do
	[ -e "$dir" ] || break
	for pid in $(agents); do kill -$sig "$pid" 2>/dev/null; done
	tries=0
	while [ -n "$(agents)" ] && [ $tries -lt 20 ]; do
		sleep 0.1 2>/dev/null || sleep 1
		tries=$((tries + 1))
	done
done
# The workers of killed agents exit by themselves. Wait a second, then kill the rest.
tries=0
while [ -n "$(strays)" ] && [ $tries -lt 20 ]; do
	[ $tries -lt 10 ] || kill -KILL $(strays) 2>/dev/null
	sleep 0.1 2>/dev/null || sleep 1
	tries=$((tries + 1))
done
tries=0 left=
remove() {
	for d; do
		while [ -e "$d" ]; do
			why=$(gat_remove "$d")
			[ -e "$d" ] || break
			tries=$((tries + 1))
			[ $tries -lt 20 ] || { left=$left$(printf '%s\n.' "${why:-$d}"); left=${left%.}; break; }
			sleep 0.1 2>/dev/null || sleep 1
		done
	done
}
remove "$dir"
# An agent adds a suffix to the directory's name before it removes it. It may have done so just now, and on
# NFS it cannot remove a directory that contains its own program or standard error.
remove "$dir".*
[ -n "$binary" ] && rm -f "$binary"
rmdir "$base" 2>/dev/null
tries=0
while [ -n "$(ending)" ] && [ $tries -lt 20 ]; do
	sleep 0.1 2>/dev/null || sleep 1
	tries=$((tries + 1))
done
for pid in $(agents) $(ending) $(strays); do echo "left process $pid"; done
# Kill each guard's process group, which includes its sleep. A guard could not remove the rest either.
killed=$(guards) tries=0
for pid in $killed; do kill -KILL "-$pid" 2>/dev/null || kill -KILL "$pid" 2>/dev/null; done
while [ -n "$killed" ] && [ $tries -lt 10 ]; do # on a busy host they may take a while to exit
	killed=$(guards) tries=$((tries + 1))
	[ -z "$killed" ] || sleep 0.1 2>/dev/null || sleep 1
done
printf %s "$left" | sed 's/^/left /'
echo end
