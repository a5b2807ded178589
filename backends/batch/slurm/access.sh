# Describes the partitions' rules for access, and the user's groups, accounts and QOS.
echo '== version'
sbatch --version
echo '== limits'
gat_limits=$(scontrol -a -o show partition 2>/dev/null)
printf '%s\n' "$gat_limits"
echo '== config'
gat_config=$(scontrol show config 2>/dev/null | grep -E '^(AccountingStorage(Enforce|Type)|ClusterName|MaxArraySize|SchedulerParameters|SelectType(Parameters)?)[ =]')
echo "$gat_config"
gat_cluster=$(echo "$gat_config" | sed -n 's/^ClusterName *= *//p')
echo '== groups'
id -Gn
gat_user=$(id -un)
gat_assoc() {
	case $gat_config in
	*accounting_storage/none*) ;;
	*) sacctmgr -n -P show assoc "$@" 2>/dev/null ;;
	esac
}
echo '== accounts'
gat_accounts=$(gat_assoc user="$gat_user" format=Account | sort -u | head -n 100)
echo "$gat_accounts"
# Sites limit queries, so ask only for what some partition restricts.
gat_restricts() {
	[ -n "$gat_accounts" ] && printf '%s\n' "$gat_limits" | tr ' ' '\n' | grep -E "^(Allow|Deny)$1=" | grep -q -v '=ALL$'
}
if gat_restricts Qos; then
	echo '== qualities'
	gat_assoc cluster="$gat_cluster" user="$gat_user" format=QOS | sort -u | head -n 1000
fi
if gat_restricts Accounts; then
	# Each line is the path of one of the user's accounts, such as root/science/physics. Slurm has the field Lineage
	# since 23.11. Older versions need the list of all accounts, which PrivateData=users hides.
	echo '== lineage'
	gat_paths=$(gat_assoc cluster="$gat_cluster" user="$gat_user" format=Lineage | sed -n 's|^\(.*\)/0-[^/]*/.*|root\1|p')
	[ -n "$gat_paths" ] || gat_paths=$({
		gat_assoc cluster="$gat_cluster" user= format=User,Account,ParentName
		echo "$gat_accounts" | sed 's/^/own|/'
	} | awk -F'|' '
NF == 3 && $1 == "" { parent[$2] = $3 }
NF == 2 {
	path = account = $2
	for (depth = 0; depth < 100 && parent[account] != ""; depth++) {
		account = parent[account]
		path = account "/" path
	}
	if (account == "root") print path
}')
	echo "$gat_paths" | sort -u | head -n 100
fi
