# The common part of the fake schedulers. The queue is the directory $GAT_QUEUE.
# jobs/ID holds a job's script, and jobs/ID/TASK a task's state (a word and an exit
# status) and process ID. No job starts while the file "hold" exists.
jobs=$GAT_QUEUE/jobs

# fault NAME: fails if the file fault-NAME exists. The file's first line is the exit
# status, and the rest is the error output.
fault() {
	[ -f "$GAT_QUEUE/fault-$1" ] || return 0
	# Read the file once, because the test may be creating or removing it.
	fault_text=$(cat "$GAT_QUEUE/fault-$1" 2>/dev/null) && [ -n "$fault_text" ] || return 0
	printf '%s\n' "$fault_text" | sed 1d >&2
	exit "${fault_text%%[!0-9]*}"
}

# lost NAME: simulates a lost reply to a successful submission. Each line of the file
# lost-NAME is the error message for one call. If mute-NAME exists, the command exits
# with status 0 and no output.
lost() {
	[ ! -f "$GAT_QUEUE/mute-$1" ] || exit 0
	[ -s "$GAT_QUEUE/lost-$1" ] || return 0
	head -n 1 "$GAT_QUEUE/lost-$1" >&2
	sed 1d "$GAT_QUEUE/lost-$1" >"$GAT_QUEUE/lost-$1.new"
	mv "$GAT_QUEUE/lost-$1.new" "$GAT_QUEUE/lost-$1"
	exit 1
}

# count LINE: logs a command line, and its environment if the file "environment" exists.
count() {
	[ ! -f "$GAT_QUEUE/environment" ] || env | sed "s/^/${1%% *} /" >>"$GAT_QUEUE/environment"
	printf '%s\n' "$*" >>"$GAT_QUEUE/commands"
}

# new: sets id to a new job's number.
new() {
	id=1
	for j in "$jobs"/*/; do
		[ ! -d "$j" ] || id=$((id + 1))
	done
	while ! mkdir "$jobs/$id" 2>/dev/null; do
		id=$((id + 1))
	done
}

# change FROM TO: sets the state of the task in $t to TO, if its state is listed in FROM.
# The change is atomic, and a lock serializes writers.
change='change() (
	flock 9 && read -r state code <"$t/state" || exit
	case " $1 " in *" $state "*) ;; *) exit 1 ;; esac
	echo "$2" >"$t/state.new" && mv "$t/state.new" "$t/state"
) 9<"$t"
'
eval "$change"

# enqueue TASK NAME=VALUE...: starts a task with these variables once the queue is not held.
enqueue() {
	t=$jobs/$id/$1
	mkdir "$t" || exit
	echo "PENDING 0" >"$t/state"
	shift
	setsid env "$@" /bin/sh -c "$change"'
		t=$1 hold=$2 script=$3
		if [ -e "$hold" ]; then # only the task that has the lock polls
			{ flock 8; while [ -e "$hold" ]; do sleep 0.1; done; } 8<"${hold%/*}"
		fi
		trap : TERM
		echo $$ >"$t/pid"
		change PENDING "RUNNING 0" || exit
		(cd / && exec /bin/sh "$script") </dev/null >/dev/null 2>&1
		code=$?
		[ $code -eq 0 ] && state=DONE || state=FAILED
		change RUNNING "$state $code"
	' run "$t" "$GAT_QUEUE/hold" "$jobs/$id/script" </dev/null >/dev/null 2>&1 &
}

# each FUNCTION: calls FUNCTION with the job ID, task number, state and exit status of each task.
each() {
	for t in "$jobs"/*/*/; do
		t=${t%/}
		[ -f "$t/state" ] && read -r state code <"$t/state" || continue # the submission is in progress
		i=${t#"$jobs/"}
		"$1" "${i%/*}" "${i#*/}" "$state" "$code"
	done
}

# known ID TASK: succeeds if the task exists.
known() {
	[ -f "$jobs/$1/$2/state" ]
}

# kill_task ID TASK: cancels a task. Returns 1 if the task has already ended.
kill_task() {
	t=$jobs/$1/$2
	change "PENDING RUNNING" "CANCELLED 143" || return 1
	[ -f "$t/pid" ] && read -r pid <"$t/pid" || return 0
	kill -TERM -"$pid" 2>/dev/null
	setsid /bin/sh -c 'sleep 0.3; kill -KILL -"$1" 2>/dev/null' kill "$pid" </dev/null >/dev/null 2>&1 &
	return 0
}
