gat_l=$({
@LIST@} </dev/null) || exit
printf '%s\n' "$gat_l" | awk '
@PHASE@
function report() {
	# The parent of an array does not show the states of its tasks.
	if (id != "" && id !~ /\[\]/ && state != "") print id, phase(state " " hold " " comment)
}
/^== gone/ { exit }
/^Job Id: / { report(); id = $3; state = hold = comment = last = ""; next }
/^    [A-Za-z_.]+ = / {
	last = $1
	if (last == "job_state") state = $3
	if (last == "Hold_Types") hold = $3
	if (last == "comment") comment = $0
	next
}
/^\t/ { if (last == "comment") comment = comment substr($0, 2) }
END { report() }
'
