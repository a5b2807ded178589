# Every bash of a job script reads this file first, through BASH_ENV. It keeps zorilla's
# commands, such as srun, first on PATH. The options -e, -u and -x are off while it runs.
{ zorilla_options=${-//[^eux]/}; set +eux; } 2>/dev/null

zorilla_first() {
	case $PATH in
	"$ZORILLA_BATCH/bin":*) ;;
	*) PATH=$ZORILLA_BATCH/bin:${PATH//:"$ZORILLA_BATCH"\/bin:/:} ;;
	esac
	export BASH_ENV=$ZORILLA_BATCH/start.bash
	return "${1:-0}"
}

# ZORILLA_SHELL is set for the shell that runs the script itself.
zorilla_shell=$ZORILLA_SHELL
unset ZORILLA_SHELL
if [ "$zorilla_shell" = login ]; then
	# The shell was started with --noprofile, because a profile may set another BASH_ENV.
	echo >|"$ZORILLA_BATCH/profile"
	[ -r /etc/profile ] && . /etc/profile
	for zorilla_file in ~/.bash_profile ~/.bash_login ~/.profile; do
		if [ -r "$zorilla_file" ]; then
			. "$zorilla_file"
			break
		fi
	done
	: >|"$ZORILLA_BATCH/profile"
	[ "$BASH_ENV" = "$ZORILLA_BATCH/start.bash" ] || export ZORILLA_BASH_ENV=$BASH_ENV
fi
[ -r "$ZORILLA_BASH_ENV" ] && . "$ZORILLA_BASH_ENV"
if [ -n "$zorilla_shell" ]; then
	@FUNCTIONS@
fi

# Wrap module, which also changes PATH in functions and other scripts, where the trap below does not run.
if declare -F module >/dev/null; then
	zorilla_text=$(declare -f module)
	if [[ $zorilla_text != *zorilla_first* ]]; then
		eval "zorilla_$zorilla_text"
		module() {
			zorilla_module "$@"
			zorilla_first $?
		}
		export -f module zorilla_module zorilla_first
	fi
fi

zorilla_first
if [ -n "$zorilla_shell" ]; then
	# Check PATH before each command. The last argument preserves $_.
	trap '{ [[ ${PATH-} == "$ZORILLA_BATCH/bin":* ]] || zorilla_first 0 "$_"; } 2>/dev/null' DEBUG
fi
unset zorilla_shell zorilla_file zorilla_text gat_f
[ -z "$zorilla_options" ] || set "-$zorilla_options"
