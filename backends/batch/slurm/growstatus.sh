gat_l=$(@LIST@ </dev/null) || exit
printf '%s\n' "$gat_l" | awk -F'|' '
@PHASE@
NF < 3 || $1 !~ /^[0-9]/ { next }
{
	s = phase($2 " " $3)
	if ($1 !~ /_\[/) { print $1, s; next }
	# Queued tasks may share one line: 6_[2-3,7%2].
	split($1, whole, /_\[/)
	sub(/[%\]].*/, "", whole[2])
	n = split(whole[2], parts, ",")
	for (i = 1; i <= n; i++) {
		m = split(parts[i], range, ":")
		step = m > 1 && range[2] > 0 ? range[2] + 0 : 1
		m = split(range[1], ends, "-")
		last = m > 1 ? ends[2] + 0 : ends[1] + 0
		for (t = ends[1] + 0; t <= last && t < ends[1] + 10000; t += step) print whole[1] "_" t, s
	}
}
'
