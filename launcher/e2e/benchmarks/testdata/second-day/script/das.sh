# Functions for the scripts in this directory.
set -eu
work=/shared/work

# send copies the project to the cluster, and installs its packages the first time.
send() {
	rsync -az --exclude .git --exclude results --exclude history ./ das:$work/
	remote 'test -d venv || { python3 -m venv venv && venv/bin/pip install -q --no-index *.whl; }'
}

remote() { ssh das "cd $work && $1"; }

# submit takes the arguments of sbatch as one string, and prints the ID of the job.
submit() { remote "sbatch --parsable $1"; }

# await waits for a job. It asks each second, because sbatch --wait sleeps for up to half a minute.
await() { remote "while squeue -h -j $1 | grep -q .; do sleep 1; done"; }
