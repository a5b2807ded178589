# Runs a command, and prints the utilization of four slots from the start of its first job to the end of its
# last. Only a job's script counts as busy time; file transfers count as idle.
set -e
mkdir ../timed times
cat >../timed/sbatch <<'END'
#!/bin/bash
timed='--wrap=began=$EPOCHREALTIME; note() { echo $began $EPOCHREALTIME >times/$SLURM_JOB_ID; }; trap note EXIT; '
exec "$ZORILLA_SLURM/bin/sbatch" "${@/#--wrap=/$timed}"
END
chmod +x ../timed/sbatch
PATH=$PWD/../timed:$PATH "$@"
sort times/* | awk 'NR == 1 { first = $1 } $2 > last { last = $2 } { busy += $2 - $1 }
	END { printf "%d jobs of %.2f s in %.1f s: slots busy %.1f %%\n", NR, busy / NR, last - first, 100 * busy / 4 / (last - first) }'
