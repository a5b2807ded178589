# Removes the user's caches in the directories given as arguments, except what a run is
# using. The argument "-" stands for the usual places on a compute node. It prints
# "host NAME" for each host that has used one of the caches, and fails if anything remains.
# The functions gat_enter and gat_remove are defined above.
gat_tell=yes status=0

# remove_packages TREE removes installed packages, unless a pilot has locked them. A file
# system without locks has records in the lock file instead, which last ten minutes.
remove_packages() (
	exec 9<>"$1.lock"
	flock -xn 9 2>/dev/null
	[ $? != 1 ] && [ -z "$(find "$1.lock" -size +0 -mmin -10)" ] || exit
	rm -f "$1/ready" # a tree without this file is never used
	gat_remove "$1" >&2
	rm -f "$1.lock"
)

# remove_cache BASE removes the cache in the current directory, whose path is BASE.
remove_cache() {
	ls ./hosts 2>/dev/null | sed 's/^/host /'
	for tree in ./packages/*; do
		[ -L ./packages ] || [ ! -e "$tree" ] || remove_packages "${tree%.lock}"
	done
	rmdir ./packages 2>/dev/null
	gat_remove ./files >&2
	ls -d ./s-* >/dev/null 2>&1 || rm -f ./pilot-* # a session may start more pilots

	for rest in packages files pilot-*; do
		[ -e "./$rest" ] || continue
		echo "$1/$rest is in use or cannot be removed" >&2
		status=1
		return
	done
	gat_remove ./hosts >&2
	rmdir "../${1##*/}" 2>/dev/null
}

for parent; do
	[ "$parent" != - ] || set -- "$@" /local "/scratch/${USER:-$(id -un)}" /var/tmp /tmp
done
for parent; do
	for base in "$parent/zorilla-$(id -u)" "$parent/zorilla-$(id -u)".????????; do
		case $base in /*) ;; *) continue ;; esac
		gat_enter "$base" && remove_cache "$base"
	done
done
exit $status
