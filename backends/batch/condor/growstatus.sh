gat_l=$(@LIST@ </dev/null) || exit
printf '%s\n' "$gat_l" | awk '
@PHASE@
# Each attribute has a line of its own. One that is missing or null counts as 0.
/^\{/ { split("", ad) }
/^  "[A-Za-z]+": / { ad[substr($1, 2, length($1) - 3)] = $2 + 0 }
/^\}/ && ad["ClusterId"] > 0 {
	printf "%d.%d %s\n", ad["ClusterId"], ad["ProcId"], phase(sprintf("%d %d %d", ad["JobStatus"], ad["NumJobStarts"], ad["HoldReasonCode"]))
}
'
