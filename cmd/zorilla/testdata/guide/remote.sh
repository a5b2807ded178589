# Functions that create the situations which the guide's remote blocks assume; see TestGuideRemoteCommands.

# await LINE waits until a shell command succeeds.
await() {
	timeout 180 sh -c "until $1; do sleep 1; done"
}

# join_as_guest N makes this machine the guest with that number.
join_as_guest() {
	zorilla invite | zorilla join - --cores 1 --scratch "$TMPDIR" &
	await "zorilla invite --list | grep -q 'guest-$1  *up '"
}

# start_sweep SITE starts a sweep in the background, and waits until the site can continue it alone.
start_sweep() {
	zorilla run --site "$1" --array 1-2 sleep 75 2>../sweep.log &
	await "grep -q 'can now continue' ../sweep.log"
}

# kill_launcher kills the launcher of start_sweep.
kill_launcher() {
	kill -KILL $!
	wait $! || true
}

# write_programs adds the programs of mpi.md and packages.md to the project.
write_programs() {
	mpicc -o heat "$SOURCE/../../examples/mpi/sum.c"
	echo 'print("worker")' >worker.py
	echo 'library(data.table)' >sim.R
}

# make_uv_project installs the uv at $UV, and makes the project use it.
make_uv_project() {
	mkdir ../bin
	ln -s "$UV" ../bin/uv
	PATH=$HOME/bin:$PATH
	uv init --bare --python /usr/bin/python3
	uv sync --python /usr/bin/python3
}
