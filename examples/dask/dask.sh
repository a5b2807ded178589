#!/bin/sh
# dask.sh COMMAND...: every worker becomes a Dask worker. Worker 0 also runs the scheduler and COMMAND.
address() { awk -v rank="$1" '$1 == rank {print $2}' "$ZORILLA_HOSTS"; }
: "${ZORILLA_HOSTS:?run it with zorilla run -n 2 or more}"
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
