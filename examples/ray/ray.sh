#!/bin/sh
# usage: ray.sh COMMAND...
#
# Starts a Ray node in every Zorilla worker. Worker 0 is the head node, and runs COMMAND.
address() { awk -v rank="$1" '$1 == rank {print $2}' "$ZORILLA_HOSTS"; }
: "${ZORILLA_HOSTS:?start this script with zorilla run -n N, where N is at least 2}"
head=$(address 0) port=${MASTER_PORT:-6379}
listens() { python3 -c "import socket; socket.create_connection(('$head', $port))" 2>/dev/null; }
start() { # the lock prevents two nodes on one host from choosing the same socket names
	flock -o "$temp/start.lock" ray start --node-ip-address "$(address "$ZORILLA_RANK")" --num-cpus "${THREADS:-1}" \
		--min-worker-port 0 --max-worker-port 0 --disable-usage-stats "$@" >&2 && return
	[ "$ZORILLA_RANK" = 0 ] || [ "$tries" = 0 ] || listens || exit 0 # COMMAND has ended while this node started
	tail "$temp"/session_latest/logs/*.err >&2
	exit 1
}
# Ray uses the head node's path for temporary files on all nodes, and that path must be short.
temp=/tmp/ray-$(echo "$ZORILLA_JOB" | cut -c1-12)
if ln -sT "${TMPDIR:-$PWD}" "$temp" 2>/dev/null; then
	trap 'rm -f "$temp"' EXIT
	trap 'exit 143' TERM
fi
[ -n "$(find "$temp" -prune -user "$(id -u)")" ] || { echo "$temp is not owned by the current user" >&2; exit 1; }

if [ "$ZORILLA_RANK" = 0 ]; then
	start --head --port "$port" --temp-dir "$temp" --include-dashboard false
	RAY_ADDRESS=$head:$port "$@"
	exit
fi
tries=600
until listens || [ $((tries -= 1)) = 0 ]; do sleep 1; done
start --address "$head:$port"
while listens; do sleep 2; done
