# Run the oarsub command line "$@" with the script on standard input as the job's command.
# The user's login shell parses that command, so it has one line and only single quotes.
gat_packed=$(gzip -c | base64 | tr -d '\n')
[ -n "$gat_packed" ] || exit 1
"$@" "exec /bin/sh -c 'eval \"\$(echo $gat_packed | base64 -d | gzip -dc)\"; exit 119'"
gat_s=$?
# oarsub prints most error codes as job IDs, but exits with the code -2 if an admission rule rejects the job.
[ "$gat_s" != 254 ] || echo OAR_JOB_ID=-2
exit "$gat_s"
