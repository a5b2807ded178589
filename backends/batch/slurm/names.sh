gat_partitions=$(scontrol -a -o show partition) || exit

# gat_has WORD succeeds when its input has that word.
gat_has() { tr -s ' ,=|' '\n' | grep -F -x -e "$1"; }

gat_knows() {
	case $1/$3 in
	queue/*) echo "$gat_partitions" | cut -d ' ' -f 1 | gat_has "$2" ;;
	account/* | project/*)
		{
			sacctmgr -n -P show assoc user="$(id -un)" format=Account
			echo "$gat_partitions" | tr ' ' '\n' | grep '^AllowAccounts='
		} | tr A-Z a-z | gat_has "$(echo "$2" | tr A-Z a-z)"
		;;
	QOS/*) sacctmgr -n -P show qos format=Name | gat_has "$2" ;;
	reservation/*) scontrol -o show reservation | cut -d ' ' -f 1 | gat_has "$2" ;;
	node/* | 'excluded node/'*) ! scontrol show node "$2" 2>&1 | grep -i -e 'not found' -e 'invalid' ;;
	constraint/*)
		gat_all=$(sinfo -a -h -o %f)
		for gat_one in $(echo "$2" | sed 's/\*[0-9]*//g' | tr '&|,[]()' ' '); do
			echo "$gat_all" | gat_has "$gat_one" || return
		done
		;;
	license/slurm)
		gat_all=$(scontrol -o show licenses | cut -d ' ' -f 1)
		for gat_one in $(echo "$2" | tr , ' '); do
			echo "$gat_all" | gat_has "${gat_one%%:*}" || return
		done
		;;
	resource/slurm) sinfo -a -h -o %G | tr , '\n' | cut -d : -f 1 | gat_has "${2%%:*}" ;;
	'GPU model/'*) sinfo -a -h -o %G | grep -F -e "gpu:$2:" ;;
	option/slurm) sbatch --help | tr '[' ' ' | gat_has "${2%%[= ]*}" ;;
	*) false ;;
	esac
}
