# Installs the pilot binary that it reads from standard input.
# The partial file is in the session's directory, so that it is always cleaned up.
# Arguments: the binary's relative path, "gzip", "raw" or "hub", the binary's size in bytes.
# The function zorilla_fetch is defined above. The exit status is 28 if the disk is full.
# With "hub", the script downloads the binary. Standard input then has three lines: the
# hub's addresses, the binary's secret name there, and its SHA-256.
umask 077
target=$1 mode=$2 size=$3
new=./.new.$(uname -n).$$ # hosts may share the directory
trap 'rm -f "$new" "$new.d/pilot" "$new.d/request"; rmdir "$new.d" 2>/dev/null' 0
trap 'exit 143' HUP INT PIPE TERM
fail() { # WHY STATUS [EXIT]
	[ "$2" -le 128 ] || exit "$2" # the writing command was killed
	echo "cannot write to $PWD: ${1##*: }" >&2
	case $1 in *"No space left"* | *"quota exceeded"*) exit 28 ;; esac
	exit "${3:-1}"
}
if [ "$mode" = hub ]; then
	read -r zorilla_hubs && read -r zorilla_name && read -r zorilla_digest || exit 1
	zorilla_wait=2 # seconds to connect; bash and nc are not tried, because they have no such timeout
	(mkdir "$new.d" && cd -P "$new.d" && zorilla_fetch curl wget python3 perl) 2>/dev/null && mv "$new.d/pilot" "$new" ||
		{ echo "cannot download the pilot from $zorilla_hubs" >&2; exit 1; }
elif [ "$mode" = gzip ]; then
	why=$(LC_ALL=C gzip -dc 2>&1 >"$new") || fail "$why" $?
else
	why=$(LC_ALL=C cat 2>&1 >"$new") || fail "$why" $?
fi
got=$(wc -c <"$new")
if [ "$got" -ne "$size" ]; then
	fail "only $got of $size bytes arrived" 1 28
fi
chmod 700 "$new" && mv -f "$new" "$target" || exit 1
echo ok
