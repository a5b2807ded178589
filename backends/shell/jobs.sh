# This script changes LC_ALL and PATH. Jobs get the host's original values.
host_locale=${LC_ALL+set}$LC_ALL host_path=$PATH
LC_ALL=C; export LC_ALL
PATH=$PATH:/usr/local/bin:/usr/bin:/bin
boot=-
[ -r /proc/sys/kernel/random/boot_id ] && IFS= read -r boot </proc/sys/kernel/random/boot_id
boot=${boot%%-*}

# read_proc PID: sets state, parent, group, session and start of a process; fails if it does not exist.
read_proc() {
	text= start=
	if [ -r /proc/self/stat ]; then
		{ while IFS= read -r part; do text="$text $part"; done <"/proc/$1/stat"; } 2>/dev/null
		[ -n "$text" ] || return 1
		set -- "${text%% (*}" ${text##*) }
		pid=${1# } state=$2 parent=$3 group=$4 session=$5 start=${21}
	else
		pid=$1 session=-
		set -- $(ps -o stat= -o pgid= -o lstart= -p "$1" 2>/dev/null)
		[ $# -ge 3 ] || return 1
		state=${1%"${1#?}"} group=$2
		shift 2
		start=$1; shift
		for part; do start=${start}_$part; done
	fi
	[ -n "$start" ]
}

# alive ID: succeeds if a live process matches the ID's PID, start time and boot.
alive() {
	id_pid=${1%%.*} id_rest=${1#*.}
	[ "${id_rest##*.}" = "$boot" ] && read_proc "$id_pid" && [ "$start" = "${id_rest%.*}" ] || return 1
	case $state in Z | X | x) return 1 ;; esac
}

# job COMMAND...: prints the job ID on descriptor 3 and execs the command. Call it in a subshell.
job() {
	self=self
	[ -r /proc/self/stat ] || self=$(exec sh -c 'echo "$PPID"')
	read_proc "$self" || { echo 'E cannot read process start times: the host has neither /proc nor ps -o lstart' >&3; exit 1; }
	printf 'J %s.%s.%s\n' "$pid" "$start" "$boot" >&3
	exec 3>&-
	if [ -n "$host_locale" ]; then LC_ALL=${host_locale#set}; else unset LC_ALL; fi
	tool=$(command -v "$detach")
	(PATH=$host_path; command -v env) >/dev/null 2>&1 && PATH=$host_path
	case $detach in
	setsid) exec "$tool" "$@" ;;
	perl) exec "$tool" -e 'use POSIX (); POSIX::setsid(); exec {$ARGV[0]} @ARGV; exit 127' -- "$@" ;;
	*) trap '' HUP; exec "$@" ;;
	esac
}

# submit COUNT DATA STDERR DIR EXECUTABLE COMMAND...
submit() {
	count=$1 data=$2 out=$3 dir=$4 exe=$5
	shift 5
	if [ -n "$dir" ]; then
		cd "$dir" >/dev/null 2>&1 || { printf 'N no working directory\n'; return; }
	fi
	[ -e "$exe" ] || { printf 'N no such executable\n'; return; }
	[ -f "$exe" ] && [ -x "$exe" ] || { printf 'P not executable\n'; return; }
	if [ -n "$out" ]; then
		why=$( (umask 077; : >>"$out") 2>&1) || { printf 'P cannot write the output: %s\n' "${why##*: }"; return; }
	else
		out=/dev/null
	fi
	if [ -n "$data" ]; then
		case $(command -v printf) in
		printf) ;;
		*) printf 'P cannot pass standard input privately: printf is not a builtin of /bin/sh on the host\n'; return ;;
		esac
	fi
	if command -v setsid >/dev/null 2>&1; then
		detach=setsid
	elif command -v perl >/dev/null 2>&1; then
		detach=perl
	else
		detach=group
		set -m 2>/dev/null
	fi
	while [ "$count" -gt 0 ]; do
		count=$((count - 1))
		if [ -n "$data" ]; then
			# A background command gets no standard input, so pass it as descriptor 4.
			printf '%b' "$data" | { job "$@" 3>&1 <&4 4<&- >>"$out" 2>&1 & } 4<&0
		else
			job "$@" 3>&1 </dev/null >>"$out" 2>&1 &
		fi
	done
}

# status ID...: prints R for each running job, and - for any other.
status() {
	for id; do
		if alive "$id"; then echo R; else echo -; fi
	done
}

# members: sets found to PID.START.BOOT of every process of the jobs in targets:
# the members of their sessions and groups, and all descendants.
members() {
	found=
	for target in $targets; do
		t_pid=${target%%.*} t_rest=${target#*.}
		t_start=${t_rest%.*}
		# A session's ID is not reused while it has members. They therefore belong to the
		# job, unless the leader exists and has a different start time.
		if read_proc "$t_pid" && [ "$start" != "$t_start" ]; then continue; fi
		leaders="$leaders $t_pid "
		if [ -n "$start" ]; then found="$found $target"; fi
	done
	[ -r /proc/self/stat ] || return 0
	more=yes
	while [ -n "$more" ]; do
		more=
		for entry in /proc/[0-9]*; do
			read_proc "${entry#/proc/}" || continue
			case $leaders in
			*" $session "* | *" $group "* | *" $parent "*) ;;
			*) continue ;;
			esac
			case "$found " in *" $pid.$start.$boot "*) continue ;; esac
			found="$found $pid.$start.$boot" leaders="$leaders $pid " more=yes
		done
	done
}

# signal_all SIGNAL: signals the processes in found, and the groups that they lead.
signal_all() {
	for victim in $found; do
		alive "$victim" || continue
		victim_pid=${victim%%.*}
		[ "$group" = "$victim_pid" ] && kill -"$1" -"$victim_pid" 2>/dev/null
		kill -"$1" "$victim_pid" 2>/dev/null
	done
}

# cancel ID...: sends SIGTERM to the jobs, and SIGKILL two seconds later.
cancel() {
	targets= leaders=
	for id; do
		if alive "$id"; then targets="$targets $id"; fi
	done
	[ -n "$targets" ] || return 0
	members
	signal_all TERM
	(
		trap '' HUP
		sleep 2
		leaders=
		first=$found
		members
		found="$first $found"
		signal_all KILL
	) </dev/null >/dev/null 2>&1 &
	return 0
}
