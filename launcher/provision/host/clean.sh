# Sees to it that nothing of a session is left, and says what is. gat_remove comes
# before it.
# Arguments: base directory, name of the session's directory, pilot binary to
# remove (may be empty), tenths of a second to wait for agents to leave.
base=$1 dir=$1/$2 binary=$3 patience=$4
gat_tell=yes

# agents prints the processes of agents of this session that still live here: each
# wrote its id and start time into the session's directory, which hosts may share.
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

# ending prints the agents that have removed the directory they began in, and are about to end.
ending() {
	for f in $(grep -ls "$dir/" /proc/[0-9]*/cmdline 2>/dev/null); do
		pid=${f#/proc/}
		case $(tr '\0' ' ' <"$f" 2>/dev/null) in
		"$dir/"*" agent "*) echo "${pid%/*}" ;;
		esac
	done
}

# guards prints the processes that were left to remove the directory.
guards() {
	for f in $(grep -ls "$dir/" /proc/[0-9]*/cmdline 2>/dev/null); do
		pid=${f#/proc/}
		case $(tr '\0' ' ' <"$f" 2>/dev/null) in
		*" zorilla-guard $dir/ "*) echo "${pid%/*}" ;;
		esac
	done
}

# strays prints the processes whose working directory is there, or was: what a
# worker left running, when all that watched over it was killed. One with a terminal is
# somebody who looks around.
strays() {
	for pid in $(ls -l /proc/[0-9]*/cwd 2>/dev/null | grep -F -- "-> $dir/" | sed 's#.* /proc/\([0-9]*\)/.* -> .*#\1#' | sort -u); do
		stat=$(cat "/proc/$pid/stat" 2>/dev/null)
		set -- ${stat##*) }
		[ "$5" = 0 ] && [ "$1" != Z ] && echo "$pid"
	done
}

case $2 in
s-????????) ;;
*) echo "not a session: $2" >&2; exit 1 ;;
esac
tries=0
while [ -e "$dir" ] && [ $tries -lt "$patience" ]; do
	# An agent signs as soon as it starts: after half a second there is none to wait for.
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
# What killed agents guarded goes by itself; give it a moment, then remove the rest.
tries=0
while [ -n "$(strays)" ] && [ $tries -lt 20 ]; do
	[ $tries -lt 10 ] || kill -KILL $(strays) 2>/dev/null
	sleep 0.1 2>/dev/null || sleep 1
	tries=$((tries + 1))
done
# An agent that was killed while it removed the directory had given it a longer name.
tries=0 left=
for d in "$dir" "$dir".*; do
	while [ -e "$d" ]; do
		why=$(gat_remove "$d")
		[ -e "$d" ] || break
		tries=$((tries + 1))
		[ $tries -lt 20 ] || { left=$left$(printf '%s\n.' "${why:-$d}"); left=${left%.}; break; }
		sleep 0.1 2>/dev/null || sleep 1
	done
done
[ -n "$binary" ] && rm -f "$binary"
rmdir "$base" 2>/dev/null
tries=0
while [ -n "$(ending)" ] && [ $tries -lt 20 ]; do
	sleep 0.1 2>/dev/null || sleep 1
	tries=$((tries + 1))
done
for pid in $(agents) $(ending) $(strays); do echo "left process $pid"; done
# Each guard leads a group, in which it sleeps; what could not be removed is not for it.
killed=$(guards) tries=0
for pid in $killed; do kill -KILL "-$pid" 2>/dev/null || kill -KILL "$pid" 2>/dev/null; done
while [ -n "$killed" ] && [ $tries -lt 10 ]; do # a busy host takes its time to end them
	killed=$(guards) tries=$((tries + 1))
	[ -z "$killed" ] || sleep 0.1 2>/dev/null || sleep 1
done
printf %s "$left" | sed 's/^/left /'
echo end
