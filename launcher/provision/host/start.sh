# Starts a pilot in a batch job. It downloads the pilot binary from the site's hub,
# verifies its digest, and executes it with this script's arguments. Without a hub it
# waits until the launcher delivers the binary. It runs in a private directory, and
# uses the files start, request and pilot. The function zorilla_fetch is defined above.
{
umask 077
exec 3>&2 2>/dev/null
zorilla_pid=
trap 'kill $zorilla_pid; exit 143' TERM HUP INT
zorilla_limit=
! timeout 5 true || zorilla_limit='timeout 600'
zorilla_end=$(($(date +%s) + zorilla_lease))
zorilla_wait=1 # short at first, because an unreachable address delays the others
until zorilla_fetch curl wget python3 perl bash nc; do
	if [ "$(date +%s)" -ge "$zorilla_end" ]; then
		echo "zorilla: cannot download the pilot from the hub at ${zorilla_hubs:-(none)}" >&3
		exit 69
	fi
	[ -z "$zorilla_hubs" ] && sleep 0.2 || sleep 1
	zorilla_wait=5
done
trap - TERM HUP INT
exec 2>&3 3>&-
rm -f start request
chmod 700 pilot && exec ./pilot "$@"
exit 126
}
