# Installs the pilot binary that it reads from standard input.
# Arguments: directory, file name, "gzip" or "raw", the binary's size in bytes, the
# session's directory (which holds the partial file, so that it is always cleaned up),
# the lease in seconds, the BESIDE argument of guard (may be empty). The function guard
# is defined above. The exit status is 28 if the disk is full.
umask 077
dir=$1 name=$2 mode=$3 size=$4 session=$5 lease=$6 beside=$7
mkdir "${session%/*}" 2>/dev/null
mkdir "$session" 2>/dev/null && guard "$session" "$lease" "$beside" # the lease has expired since the probe
mkdir "$dir" 2>/dev/null
set -- $(ls -ldn "$dir" 2>/dev/null)
case $1 in
drwx------*) ;;
*) echo "$dir is not a private directory (${1:-missing})" >&2; exit 1 ;;
esac
[ "$3" = "$(id -u)" ] || { echo "$dir belongs to another user (uid $3)" >&2; exit 1; }
new=$session/.new.$$
trap 'rm -f "$new"' 0
trap 'exit 143' HUP INT PIPE TERM
fail() { # WHY STATUS [EXIT]
	[ "$2" -le 128 ] || exit "$2" # the writing command was killed
	echo "cannot write to $dir: ${1##*: }" >&2
	case $1 in *"No space left"* | *"quota exceeded"*) exit 28 ;; esac
	exit "${3:-1}"
}
if [ "$mode" = gzip ]; then
	why=$(LC_ALL=C gzip -dc 2>&1 >"$new") || fail "$why" $?
else
	why=$(LC_ALL=C cat 2>&1 >"$new") || fail "$why" $?
fi
got=$(wc -c <"$new")
if [ "$got" -ne "$size" ]; then
	fail "only $got of $size bytes arrived" 1 28
fi
chmod 700 "$new" && mv -f "$new" "$dir/$name" || exit 1
echo ok
