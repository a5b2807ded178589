gat_l=$(condor_q "$(id -un)" -af:j JobStatus NumJobStarts HoldReasonCode </dev/null) || exit
printf '%s\n' "$gat_l" | awk '
$1 !~ /^[0-9]+\.[0-9]+$/ { next }
$2 == 2 || $2 == 6 { print $1, "running"; next }
$2 == 7 { print $1, "suspended"; next }
$2 == 3 || $2 == 4 || $3 + 0 > 0 { print $1, "done"; next }
$2 == 5 && $4 != 16 { print $1, "held"; next }
{ print $1, "queued" }
'
