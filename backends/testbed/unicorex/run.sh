#!/bin/bash
# Runs the job script $1 for the embedded TSI. Like a scheduler, it ends all processes of a cancelled job.
# The TSI itself signals only this process, and not even that in a job's first seconds, so the removal of
# the job's directory counts as a cancellation too.
launcher='LAUNCHER'
if grep -q '^#TSI_JOBNAME gat-shell' "$1"; then # the TSI ignores the job type on_login_node
	[ ! -e "${0%/*}/no-login-jobs" ] || exit 1
	launcher=
fi
SLURM_JOB_NAME=unicore-$$ setsid $launcher bash "$1" &
job=$!
cancel() {
	if [ -z "$launcher" ]; then
		kill -TERM -$job
		return
	fi
	# After SIGTERM, srun would kill the job at once. Slurm gives it time to exit. The loop is for a job
	# that Slurm does not know yet.
	while kill -0 $job 2>/dev/null && [ -z "$(squeue --noheader --name=unicore-$$)" ]; do
		sleep 0.1
	done
	scancel --name=unicore-$$
}
trap 'cancel; exit 143' TERM
while kill -0 $job 2>/dev/null; do
	[ -e "$1" ] || kill -TERM $$
	sleep 0.5
done
wait $job
