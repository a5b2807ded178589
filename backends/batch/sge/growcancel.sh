gat_s=0
for gat_j in "$@"; do
	case $gat_j in
	(*.*) qdel "${gat_j%.*}" -t "${gat_j#*.}" ;;
	(*) qdel "$gat_j" ;;
	esac || gat_s=1
done
exit $gat_s
