if [ -z "$gat_given$GAT_LEFT" ] && [ -n "$QUEUE" ]; then
	# A job goes to any queue with a free slot, and that queue may have a short time limit.
	GAT_LEFT=$(timeout 10 qconf -sq "$QUEUE" 2>/dev/null | awk '$1 == "h_rt" {sub(/,.*/, "", $2); if ($2 ~ /^[0-9:]+$/) {n = split($2, p, ":"); t = 0; for (k = 1; k <= n; k++) t = 60 * t + p[k]; print t}; exit}')
	[ -n "$GAT_LEFT" ] && export GAT_LEFT || unset GAT_LEFT
fi
