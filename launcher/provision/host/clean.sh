# Kills a session's processes, removes its files, and prints a "left" line for each
# item that remains. The functions gat_enter, gat_remove and holds_results are defined above.
# Arguments: base directory, name of the session's directory, tenths of a second to wait
# for agents to leave, "true" if undelivered results may be removed. Otherwise a directory
# with such results remains, and the script prints "kept".
base=$1 name=$2 grace=$3 discard=$4
dir=./$name
gat_tell=yes

case $name in
s-????????) ;;
*) echo "not the name of a session directory: $name" >&2; exit 1 ;;
esac

# The kernel shows working directories with their links resolved.
parent=$(cd -P "${base%/*}/" 2>/dev/null && pwd -P) || parent=${base%/*}
resolved=${parent%/}/${base##*/}/$name

pause() { sleep 0.1 2>/dev/null || sleep 1; }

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

# working_in PREFIX prints the PIDs of the user's processes whose working directory has or
# had a path that starts with PREFIX.
working_in() {
	for pid in $(ls -l /proc/[0-9]*/cwd 2>/dev/null | grep -F -- "-> $1" | sed 's#.* /proc/\([0-9]*\)/.* -> .*#\1#' | sort -u); do
		[ -O "/proc/$pid" ] && echo "$pid"
	done
}

# has_arguments PID TEXT succeeds if the command line of a process contains the words TEXT.
has_arguments() {
	case $(tr '\0' ' ' <"/proc/$1/cmdline") in *" $2 "*) ;; *) return 1 ;; esac
} 2>/dev/null

# ending prints the PIDs of agents that have removed their directory and are about to exit.
ending() {
	for pid in $(working_in "$resolved"); do
		has_arguments "$pid" "agent ${name#s-}" && echo "$pid"
	done
}

# guards prints the PIDs of the guard processes, which remove the directory after the lease.
guards() {
	for f in $(grep -lsF "$base/$name/" /proc/[0-9]*/cmdline 2>/dev/null); do
		pid=${f#/proc/}
		pid=${pid%/*}
		[ -O "/proc/$pid" ] && has_arguments "$pid" "zorilla-guard $base/$name/" && echo "$pid"
	done
}

# strays prints the PIDs of processes whose working directory is or was below the session's.
# These are orphans of workers whose supervisors were killed. A process with a terminal is
# skipped, because it is a user's interactive shell or command.
strays() {
	for pid in $(working_in "$resolved/"); do
		stat=$(cat "/proc/$pid/stat" 2>/dev/null)
		set -- ${stat##*) }
		[ "$5" = 0 ] && [ "$1" != Z ] && echo "$pid"
	done
}

# stop_agents waits for the agents to leave, and then signals those that remain.
stop_agents() {
	[ ! -e "$dir" ] || [ "$grace" = 0 ] || sleep 0.02 2>/dev/null # usually enough
	tries=0
	while [ -e "$dir" ] && [ $tries -lt "$grace" ]; do
		# An agent writes its PID file at startup. If none has after half a second, stop waiting.
		[ $tries -ge 5 ] && [ -z "$(agents)" ] && break
		pause
		tries=$((tries + 1))
	done
	for sig in TERM KILL; do
		[ -e "$dir" ] || break
		for pid in $(agents); do kill -$sig "$pid" 2>/dev/null; done
		tries=0
		while [ -n "$(agents)" ] && [ $tries -lt 20 ]; do
			pause
			tries=$((tries + 1))
		done
	done
}

# kill_strays waits a second, because the workers of killed agents exit by themselves, and kills the rest.
kill_strays() {
	tries=0
	while [ -n "$(strays)" ] && [ $tries -lt 20 ]; do
		[ $tries -lt 10 ] || kill -KILL $(strays) 2>/dev/null
		pause
		tries=$((tries + 1))
	done
}

# remove PATH... removes directories, and adds a line to left for each file that remains.
remove() {
	for d; do
		while [ -e "$d" ]; do
			why=$(gat_remove "$d")
			[ -e "$d" ] || break
			tries=$((tries + 1))
			[ $tries -lt 20 ] || { left=$left$(printf '%s\n.' "${why:-$base${d#.}}"); left=${left%.}; break; }
			pause
		done
	done
}

# must_keep succeeds if the directory has results that may not be removed.
must_keep() { [ "$discard" != true ] && holds_results "$dir"; }

left= running= kept=
if gat_enter "$base"; then
	stop_agents
	kill_strays
	tries=0
	if must_keep; then kept=yes; else remove "$dir"; fi
	# An agent adds a suffix to the directory's name before it removes it. It may have done so just now, and on
	# NFS it cannot remove a directory that contains its own program or standard error.
	remove "$dir".*
	running=$(agents)
	rmdir "../${base##*/}" 2>/dev/null
else
	# The directory counts as gone. Its processes may outlive it.
	kill_strays
	if [ ! -h "$base" ] && [ -O "$base" ] && [ -e "$base/$name" ]; then
		echo "left $base/$name, because other users have access to it"
	fi
fi

tries=0
while [ -n "$(ending)" ] && [ $tries -lt 20 ]; do
	pause
	tries=$((tries + 1))
done
for pid in $running $(ending) $(strays); do echo "left process $pid"; done

# Kill each guard's process group, which includes its sleep. A guard could not remove the rest either.
# The guard of a directory with results exits by itself.
killed= tries=0
if [ -n "$kept" ]; then echo kept; else killed=$(guards); fi
for pid in $killed; do kill -KILL "-$pid" 2>/dev/null || kill -KILL "$pid" 2>/dev/null; done
while [ -n "$killed" ] && [ $tries -lt 10 ]; do # on a busy host they may take a while to exit
	killed=$(guards) tries=$((tries + 1))
	[ -z "$killed" ] || pause
done
printf %s "$left" | sed 's/^/left /'
echo end
