# gat_find: sets gat_h to the node's host name, or to "-" while the job is being transferred.
gat_find() {
	gat_l=$(qstat -s a -xml -g t -u "$(id -un)" </dev/null) || exit
	gat_h=$(printf '%s\n' "$gat_l" | tr '<' '\n' | awk -F'>' -v "job=$gat_job" -v "task=$gat_task" -v "node=$gat_node" '
$1 ~ /^job_list/ { id = queue = tasks = state = ""; runs = $1 ~ /running/ }
$1 == "JB_job_number" { id = $2 }
$1 == "state" { state = $2 }
$1 == "queue_name" { queue = $2 }
$1 == "tasks" { tasks = $2 }
$1 == "/job_list" && runs && id == job && tasks == task && sub(/.*@/, "", queue) {
	if (state ~ /t/) coming = 1
	if (!(queue in seen)) {
		seen[queue] = 1
		if (n++ == node + 0) host = queue
	}
}
END { if (host != "") print coming ? "-" : host }')
}
# An execution daemon that receives a task before it has reported the job's start may
# never report it. Such a job can neither run tasks nor be deleted.
for gat_l in 1 2 3 4 5 6 7 8 9 10; do
	gat_find
	[ "$gat_h" = - ] || break
	sleep 1
done
[ "$gat_h" != - ] || { echo "job $gat_job${gat_task:+.$gat_task} is still being transferred to its nodes" >&2; exit 1; }
[ -n "$gat_h" ] || { echo "job $gat_job${gat_task:+.$gat_task} is not running on node $gat_node" >&2; exit 1; }
JOB_ID=$gat_job SGE_TASK_ID=${gat_task:-undefined}
export JOB_ID SGE_TASK_ID
gat_text='exec /bin/sh -c '\''echo gat-begin; exec "$@"'\'' sh'
for gat_a; do
	gat_a=$(printf '%s.\n' "$gat_a" | sed "s/'/'\\\\''/g")
	gat_text="$gat_text '${gat_a%.}'"
done
gat_tidy() (
	[ -z "$gat_d" ] || ! gat_enter "$gat_d" || { rm -f ./* && rmdir "../${gat_d##*/}"; }
)
# qrsh hangs if it gets much input before the remote shell reads. The remote shell
# therefore reports when it is ready, and again when the command starts.
gat_connect() {
	gat_d=$(umask 077; mktemp -d "$(gat_temp)/gat-inside-XXXXXX") || exit
	mkfifo "$gat_d/go" "$gat_d/in" "$gat_d/out" || exit
	{
		echo 'echo gat-ready'
		exec 4<"$gat_d/go"
		read -r gat_l <&4 && printf '%s\n' "$gat_text" && read -r gat_l <&4 && exec cat <&3
	} >"$gat_d/in" &
	gat_feed=$!
	{
		exec 4>"$gat_d/go" 3<&-
		while read -r gat_l; do
			case $gat_l in
			gat-ready | gat-begin) echo "$gat_l" >&4 ;;
			esac
			[ "$gat_l" != gat-begin ] || break
		done
		exec 4>&-
		[ "$gat_l" != gat-begin ] || gat_tidy
		exec cat
	} <"$gat_d/out" &
	gat_drain=$!
	qrsh -inherit "$gat_h" /bin/sh <"$gat_d/in" >"$gat_d/out" 3<&-
	gat_s=$?
	wait "$gat_drain"
	kill "$gat_feed" 2>/dev/null
	! (gat_enter "$gat_d")
}
trap gat_tidy 0
exec 3<&0
# Retry, because the job may have just arrived on the node, or an interrupted task may
# still occupy the slot.
for gat_l in 1 2 3 4; do
	gat_connect && break
	gat_tidy
	sleep 1
done
exit "$gat_s"
