# gat_ad FILE NAME: prints an attribute of a ClassAd.
gat_ad() { sed -n "s/^$2 = //p" "$1" 2>/dev/null; }
GAT_JOB=$(gat_ad "$_CONDOR_JOB_AD" ClusterId).$(gat_ad "$_CONDOR_JOB_AD" ProcId)
GAT_CORES=$(gat_ad "$_CONDOR_MACHINE_AD" Cpus | grep -x '[0-9]*')
GAT_MEMORY=$(gat_ad "$_CONDOR_MACHINE_AD" Memory | grep -x '[0-9]*')
GAT_MEMORY=${GAT_MEMORY:+$((GAT_MEMORY * 1048576))}
GAT_LEFT=
for gat_s in GAT_JOB GAT_CORES GAT_MEMORY GAT_LEFT; do
	eval "[ -n \"\$$gat_s\" ] && export $gat_s || unset $gat_s"
done
# A job without GPUs has CUDA_VISIBLE_DEVICES=10000, which is not a device.
GAT_GPUS=
[ -z "$(gat_ad "$_CONDOR_MACHINE_AD" AssignedGPUs | tr -d '"')" ] || GAT_GPUS=${CUDA_VISIBLE_DEVICES:-$ROCR_VISIBLE_DEVICES}
export GAT_GPUS
