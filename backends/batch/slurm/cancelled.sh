# A job that was cancelled before its script began gets no SIGTERM. Slurm kills it later,
# which would leave the job's files on the node.
case $(timeout 3 squeue -h -t all -j "$GAT_JOB" -o %T 2>/dev/null </dev/null) in
COMPLETING | CANCELLED) exit 143 ;;
esac
