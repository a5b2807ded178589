# Cancel the jobs "$@". oardel kills with SIGKILL, so running jobs that requested a warning first get their
# checkpoint signal, and up to 20 s to end. The other jobs are deleted before that, or they could start meanwhile.
gat_warned="checkpoint > 0 AND state = 'Running'"
oardel --sql "job_id IN ($(echo "$@" | tr ' ' ,)) AND state NOT IN ('Terminated', 'Error') AND NOT ($gat_warned)" >/dev/null 2>&1
# oardel -c logs in to one node after another, and blocks if a node is dead.
timeout 20 sh -c '
	while echo "$1" | xargs -n 25 | tr " " , | xargs -P 8 -I @ oardel -c --sql "job_id IN (@) AND $2" | grep "was notified"; do
		sleep 2
	done' sh "$*" "$gat_warned" </dev/null >/dev/null 2>&1
exec oardel "$@"
