gat_catch
gat_seen= gat_all= gat_said= gat_n=0 gat_i=0
gat_here() {
	printf "gat_given=yes GAT_JOB='%s' GAT_CORES='%s' GAT_NODE='%s' GAT_LEFT='%s' GAT_MEMORY='%s'\n" "$GAT_JOB" "$GAT_CORES" "$gat_n" "$GAT_LEFT" "$GAT_MEMORY"
	echo 'for gat_s in GAT_JOB GAT_CORES GAT_NODE GAT_LEFT GAT_MEMORY; do eval "[ -n \"\$$gat_s\" ] && export $gat_s || unset $gat_s"; done'
	gat_node
}
# pbsdsh gives its command no input, so the script must be an argument. A long or
# private script is sent over ssh instead, which needs passwordless logins between nodes.
if [ -z "$gat_private" ] && command -v pbsdsh >/dev/null 2>&1 && [ "$(gat_here | wc -c)" -lt 100000 ]; then
	# pbsdsh exits with 0 whatever happens to its command, and only prints that. The file has no name once it is open.
	gat_said=$(mktemp) || gat_said=/dev/null
	exec 8>>"$gat_said" 9<"$gat_said"
	[ ! -f "$gat_said" ] || rm -f "$gat_said"
	gat_other() { gat_text=$(gat_here); exec pbsdsh -n "$gat_i" -- /bin/sh -c "$gat_text" </dev/null >&8 2>&8 8>&- 9<&-; }
else
	gat_other() { gat_here | ssh -o BatchMode=yes "$gat_host" exec /bin/sh; }
	for gat_host in $(sort -u "$PBS_NODEFILE"); do
		[ "$gat_host" != "$(head -n 1 "$PBS_NODEFILE")" ] || continue
		ssh -o BatchMode=yes -o ConnectTimeout=15 "$gat_host" exec /bin/true </dev/null >/dev/null 2>&1 || exit 117
	done
fi
while read -r gat_host; do
	case " $gat_seen " in
	*" $gat_host "*) ;;
	*)
		gat_seen="$gat_seen $gat_host"
		if [ "$gat_n" -eq 0 ]; then
			gat_here | /bin/sh 8>&- 9<&- &
		else
			gat_other &
		fi
		gat_all="$gat_all $!"
		gat_n=$((gat_n + 1))
		;;
	esac
	gat_i=$((gat_i + 1))
done <"$PBS_NODEFILE"
gat_wait $gat_all
[ -z "$gat_said" ] || gat_s=$(awk -v worst="$gat_s" '
function note(status) { if (status > worst + 0) worst = status }
/: task 0x[0-9A-F]+ exit status [0-9]+$/ { note($NF > 256 ? $NF - 128 : $NF + 0) }
/^error [0-9]+ on spawn$|: spawn failed on node / { note(117) }
END { print worst }' <&9)
