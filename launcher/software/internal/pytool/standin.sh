# This script replaces a Python project manager in a worker, whose environment is already active.
# The launcher defines $tool, $runs_files and the function run_script above this line.

# real runs the tool itself if the host has it.
real() {
	set -f
	IFS=:
	for dir in $PATH; do
		if [ -x "$dir/$tool" ] && ! [ "$dir/$tool" -ef "$0" ]; then
			exec "$dir/$tool" "$@"
		fi
	done
	echo "zorilla: no $tool on the PATH, so only '$tool run' works in this worker" >&2
	exit 127
}

# main returns only if the arguments need the real tool.
main() {
	subcommand= dir=.
	while [ $# -gt 0 ]; do
		case $1 in
		-C | --directory) dir=$2 && shift ;;
		--directory=*) dir=${1#*=} ;;
		-C*) dir=${1#-C} ;;
		-P | --project) shift ;;
		--venv) echo "$prefix" && exit ;;
		-*) ;;
		*)
			[ -z "$subcommand" ] || break
			subcommand=$1
			;;
		esac
		shift
	done
	case "$subcommand $*" in
	"run "?*) cd "$dir" || exit ;;
	"install "* | "sync "*) echo "zorilla: '$tool $subcommand' skipped: the packages are already installed" >&2 && exit ;;
	"env info -p" | "env info --path" | "env find") echo "$prefix" && exit ;;
	"env info -e" | "env info --executable") echo "$prefix/bin/python" && exit ;;
	"env activate") echo ". '$prefix/bin/activate'" && exit ;;
	*) return ;;
	esac
	run_script "$@"
	case $runs_files:$1 in
	true:*.py) exec python "$@" ;;
	esac
	exec "$@"
}

prefix=${VIRTUAL_ENV:-$CONDA_PREFIX}
main "$@"
real "$@"
