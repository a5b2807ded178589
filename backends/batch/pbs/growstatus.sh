gat_ids=$(qselect -u "$(id -un)" </dev/null) || exit
[ -n "$gat_ids" ] || exit 0
gat_l=$(gat_ask -t -f $gat_ids </dev/null) || exit
printf '%s\n' "$gat_l" | awk '
function report() {
	# The parent of an array does not show the states of its tasks.
	if (id == "" || id ~ /\[\]/) return
	s = ""
	if (state ~ /^[QWTM]$/) s = comment ~ /Can Never Run|Queue not started/ ? "held" : "queued"
	else if (state == "H") s = "held"
	else if (state ~ /^[REB]$/) s = "running"
	else if (state ~ /^[SU]$/) s = "suspended"
	else if (state ~ /^[FX]$/) s = "done"
	else if (state != "") s = "running" # an unknown state
	if (s != "") print id, s
}
/^== / { exit }
/^Job Id: / { report(); id = $3; state = comment = last = ""; next }
/^    [A-Za-z_.]+ = / {
	last = $1
	if (last == "job_state") state = $3
	if (last == "comment") comment = $0
	next
}
/^\t/ { if (last == "comment") comment = comment substr($0, 2) }
END { report() }
'
