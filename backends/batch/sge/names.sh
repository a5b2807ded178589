gat_queues=$(qconf -sql) || exit

# Grid Engine has no list of accounts. They count where the script is for
# Grid Engine, and names no queue that is not here.
gat_own=yes

gat_knows() {
	case $1/$3 in
	queue/*) echo "$gat_queues" | grep -F -x -e "${2%%@*}" || { gat_own= && false; } ;;
	account/sge) [ -n "$gat_own" ] ;;
	account/* | project/*) qconf -sprjl | grep -F -x -e "$2" ;;
	reservation/sge) qrstat -ar "$2" | grep '^id' ;;
	node/*) qselect -l "hostname=$2" | grep @ ;;
	resource/sge) qconf -sc | awk '{ print $1; print $2 }' | grep -F -x -e "${2%%=*}" ;;
	*) false ;;
	esac
}
