#!/bin/sh
# usage: dask.sh COMMAND...
#
# Starts a Dask worker in every Zorilla worker. Worker 0 also runs the Dask scheduler and COMMAND.
address() { awk -v rank="$1" '$1 == rank {print $2}' "$ZORILLA_HOSTS"; }
: "${ZORILLA_HOSTS:?start this script with zorilla run -n N, where N is at least 2}"
me=$(address "$ZORILLA_RANK") port=${MASTER_PORT:-8786}
export DASK_SCHEDULER_ADDRESS="tcp://$(address 0):$port"
work() { dask worker --host "$me" --nthreads "${THREADS:-1}" --no-nanny --no-dashboard --death-timeout 600; }

if [ "$ZORILLA_RANK" != 0 ]; then
	work
	exit
fi
dask scheduler --host "$me" --port "$port" --dashboard-address localhost:8787 &
work &
DASK_DISTRIBUTED__COMM__TIMEOUTS__CONNECT=600 "$@"
status=$?
python3 -c 'import distributed; distributed.Client().shutdown()'
wait
exit $status
