qstat -B >/dev/null || exit

# PBS cannot list accounts, projects and groups. They are accepted if the job script
# was written for PBS and all of its queues exist here.
gat_own=yes

gat_knows() {
	case $1/$3 in
	queue/*) qstat -Q "${2%%@*}" || { gat_own= && false; } ;;
	account/pbs | project/pbs) [ -n "$gat_own" ] ;;
	option/pbs) [ -n "$gat_own" ] && id -Gn | tr ' ' '\n' | grep -F -x -e "${2#-W group_list=}" ;;
	node/*) pbsnodes "$2" ;;
	constraint/pbs) pbsnodes -a | grep -F -e "resources_available.${2%%=*} = " ;;
	resource/pbs) qmgr -c 'list resource' | grep -F -x -e "Resource ${2%%=*}" ;;
	*) false ;;
	esac
}
