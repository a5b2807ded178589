# watchdog DIR COMMAND...: runs COMMAND, and kills it when standard input is closed.
# It removes DIR after COMMAND has exited.
dir=$1
shift
exec 3<&0
"$@" </dev/null >/dev/null 3<&- &
command=$!
{ while read -r line; do :; done; kill "$command"; } <&3 3<&- >/dev/null 2>&1 &
watch=$!
exec 3<&- </dev/null
wait "$command"
status=$?
kill "$watch" 2>/dev/null
rm -f "${dir:?}"/* && rmdir "$dir"
exit "$status"
