echo '== version'
sbatch --version
echo '== clusters'
echo "${SLURM_CLUSTERS-}"
echo '== partitions'
sinfo -a -h -o '%P|%a|%l|%F|%C' || exit
echo '== limits'
scontrol -a -o show partition 2>/dev/null
echo '== features'
sinfo -a -h -o '%P|%f'
echo '== sizes'
sinfo -a -h -e -o '%P|%c|%m|%G'
echo '== nodes'
sinfo -a -h -N -o '%N' | sort -u | head -n 16
echo '== config'
gat_config=$(scontrol show config 2>/dev/null | grep -E '^(AccountingStorage(Enforce|Type)|MaxArraySize|SchedulerParameters|SelectType)[ =]')
echo "$gat_config"
echo '== groups'
id -Gn
echo '== accounts'
case $gat_config in
*accounting_storage/none*) ;;
*) sacctmgr -n -P show assoc user="$(id -un)" format=Account 2>/dev/null | sort -u | head -n 100 ;;
esac
:
