gat_queues=$(qconf -sql) || exit

# Grid Engine cannot list accounts. They are accepted if the job script was written
# for Grid Engine and all of its queues exist here.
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
