#!/bin/bash
# Runs the job script $1 for the embedded TSI. Like a scheduler, it ends all processes of a cancelled job.
# The TSI itself signals only this process, and not even that in a job's first seconds, so the removal of
# the job's directory counts as a cancellation too.
launcher='LAUNCHER'
if grep -qx '#TSI_JOBNAME gat-shell' "$1"; then # the TSI ignores the job type on_login_node
	[ ! -e "${0%/*}/no-login-jobs" ] || exit 1
	launcher=
fi
setsid $launcher bash "$1" &
job=$!
trap 'kill -TERM -$job; exit 143' TERM
while kill -0 $job 2>/dev/null; do
	[ -e "$1" ] || kill -TERM $$
	sleep 0.5
done
wait $job
