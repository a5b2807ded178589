# PBS gives jobs a PATH without its own commands.
command -v pbsdsh >/dev/null 2>&1 || PATH=$PATH:$(sed -n 's/^PBS_EXEC=//p' "${PBS_CONF_FILE:-/etc/pbs.conf}" 2>/dev/null)/bin
export GAT_JOB_QUEUE="$PBS_QUEUE" GAT_JOB_ACCOUNT="$PBS_ACCOUNT"
if [ -z "$gat_given" ]; then
	GAT_JOB=$PBS_JOBID
	# Both variables have the value of ompthreads, which the site may set to less than ncpus.
	GAT_CORES=${NCPUS:-$OMP_NUM_THREADS}
	[ "${GAT_CORES:-0}" -ge "$gat_ncpus" ] || GAT_CORES=$gat_ncpus
	GAT_GPUS=${CUDA_VISIBLE_DEVICES:-$ROCR_VISIBLE_DEVICES}
	GAT_MEMORY= GAT_LEFT=
	for gat_s in GAT_JOB GAT_CORES GAT_MEMORY GAT_GPUS GAT_LEFT; do
		eval "[ -n \"\$$gat_s\" ] && export $gat_s || unset $gat_s"
	done
fi
