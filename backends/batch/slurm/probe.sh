# This follows access.sh, and uses its variables.
echo '== clusters'
echo "${SLURM_CLUSTERS-}"
echo '== partitions'
sinfo -a -h -o '%P|%a|%l|%F|%C' || exit
echo '== features'
sinfo -a -h -o '%P|%f'
echo '== sizes'
sinfo -a -h -e -o '%P|%c|%m|%G'
echo '== nodes'
sinfo -a -h -N -o '%N' | sort -u | head -n 16
echo '== free'
# Each line has a number of nodes, their partition, the idle cores and the unallocated MiB of each, and 1 if they run no job.
# Nodes that can start no job have 0 cores. Nodes that Slurm powers up on demand or clears after a job count as available.
# The limit of 256 nodes is gat.MaxFreeNodes.
gat_memory=$(echo "$gat_config" | grep -i -c '^SelectTypeParameters.*memory')
sinfo -a -h -N -O PartitionName:200,StateCompact:30,CPUsState:50,Memory:20,AllocMem:20 2>/dev/null | awk -v allocates="$gat_memory" '
NF != 5 || split($3, cores, "/") != 4 { next }
{
	counted = allocates > 0 && $4 > 1
	mib = counted ? $4 - $5 : 0
	if ($2 !~ /^(idle|mix|plnd|comp)[-~#%?]?$/ || cores[2] < 1 || (counted && mib < 1)) print $1, 0, 0, 0
	else printf "%s %d %d %d\n", $1, cores[2], mib, cores[1] == 0
}' | sort -k1,1 -k2,2nr -k3,3nr | awk '++nodes[$1] <= 256' | uniq -c | head -n 20000
# The limits below are those of the default account and QOS, which the user's environment may replace.
gat_enforced=$(echo "$gat_config" | grep -E '^AccountingStorageEnforce.*(limits|safe)')
if [ -n "$gat_enforced" ] && [ -z "${SBATCH_ACCOUNT-}${SBATCH_QOS-}" ]; then
	echo '== associations'
	gat_own=$(sacctmgr -n -P show user "$gat_user" withassoc cluster="$gat_cluster" \
		format=DefaultAccount,Account,Partition,DefaultQOS,QOS,MaxJobs,GrpJobs,MaxSubmitJobs,GrpSubmitJobs,GrpTRESRunMins 2>/dev/null |
		awk -F'|' 'NF == 10 && $1 == $2' | head -n 1000)
	echo "$gat_own"
	# An association inherits MaxJobs, but the group limits of each account above it apply separately.
	echo '== parents'
	sacctmgr -n -P show assoc cluster="$gat_cluster" user= format=User,Account,ParentName,GrpJobs,GrpSubmitJobs,GrpTRESRunMins 2>/dev/null |
		awk -F'|' -v account="${gat_own%%|*}" '
NF == 6 && $1 == "" { parent[$2] = $3; limits[$2] = $4 "|" $5 "|" $6 }
END { for (depth = 0; depth < 100 && account in parent; depth++) { print limits[account]; account = parent[account] } }'
	echo '== qos'
	sacctmgr -n -P show qos format=Name,Flags,MaxJobsPU,MaxJobsPA,GrpJobs,MaxSubmitJobsPU,MaxSubmitJobsPA,GrpSubmitJobs,GrpTRESRunMins 2>/dev/null | head -n 5000
fi
:
