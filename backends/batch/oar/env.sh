GAT_JOB=$OAR_JOB_ID
# The node file has one line for each core.
GAT_CORES=$(grep -c . "$OAR_NODE_FILE" 2>/dev/null)
GAT_GPUS=${CUDA_VISIBLE_DEVICES:-$ROCR_VISIBLE_DEVICES}
GAT_LEFT=$OAR_JOB_WALLTIME_SECONDS
GAT_MEMORY=
for gat_s in GAT_JOB GAT_CORES GAT_MEMORY GAT_GPUS GAT_LEFT; do
	eval "[ -n \"\$$gat_s\" ] && export $gat_s || unset $gat_s"
done
