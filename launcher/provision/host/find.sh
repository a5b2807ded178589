# Searches the scratch directories for a session's directory, and prints "base PARENT"
# for each match. It creates nothing. It removes the temporary file of a killed probe,
# and the user's base directories if they are empty.
# Arguments: name of the session's directory, the sites file's scratch directory
# (may be empty). The function gat_enter is defined above.
dir=$1 wanted=$2
if [ -n "$wanted" ]; then
	set -- "$wanted"
else
	set -- ${TMPDIR:+"$TMPDIR"} /tmp /var/tmp /dev/shm ${XDG_RUNTIME_DIR:+"$XDG_RUNTIME_DIR"} ${HOME:+"$HOME"}
fi
for parent in "$@"; do
	for base in "$parent/zorilla-$(id -u)" "$parent/zorilla-$(id -u)".????????; do
		gat_enter "$base" || continue
		rm -f "./.probe.${dir#s-}".*
		set -- "./$dir"*
		if [ -d "$1" ]; then
			echo "base $base"
		else
			rmdir "../${base##*/}" 2>/dev/null # the probe may have created only the base
		fi
	done
done
echo end
