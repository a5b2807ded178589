# Submits the job script on standard input. The arguments are those of condor_submit.
umask 077
gat_script=$(mktemp "$(gat_temp)/gat-job-XXXXXX") || exit
trap 'rm -f "$gat_script"' 0
trap 'exit 1' HUP INT PIPE TERM
cat >"$gat_script" && chmod 700 "$gat_script" || exit
condor_submit -terse -spool -file /dev/null universe=vanilla "executable=$gat_script" copy_to_spool=false \
	should_transfer_files=YES 'transfer_output_files=""' leave_in_queue=false notification=never "$@" </dev/null
