# Cancel the jobs "$@". oardel kills with SIGKILL, so jobs that requested a warning first get their checkpoint signal,
# and up to 20 s to end. If such a job is waiting, it is held, because OAR may still start a job after oardel.
gat_jobs="job_id IN ($(echo "$@" | tr ' ' ,))"
gat_running="checkpoint > 0 AND state = 'Running'"
gat_starting="checkpoint > 0 AND state IN ('Waiting', 'toLaunch', 'Launching')"
oardel --sql "$gat_jobs AND state NOT IN ('Terminated', 'Error') AND checkpoint = 0" >/dev/null 2>&1
# oardel -c logs in to one node after another, and blocks if a node is dead.
timeout 20 sh -c '
	while
		answers=$(
			oarhold --sql "$3" 2>&1
			echo "$1" | xargs -n 25 | tr " " , | xargs -P 8 -I @ oardel -c --sql "job_id IN (@) AND $2"
		)
		echo "$answers" | grep -E "Hold request was sent|not in the right state|was notified"
	do
		sleep 2
	done' sh "$*" "$gat_running" "$gat_jobs AND $gat_starting" </dev/null >/dev/null 2>&1
exec oardel "$@"
