# These functions stand in for conda, mamba and micromamba on a host to which zorilla has sent conda
# environments. They implement run, activate and deactivate. Other commands go to the host's own tool.
# Every bash of a worker reads this file through BASH_ENV, so it must be quick, and safe under set -eu.
#
#   ZORILLA_CONDA         the directory of this file
#   ZORILLA_CONDA_ENVS    the environments that were sent, as NAME=DIRECTORY:NAME=DIRECTORY:
#   ZORILLA_CONDA_SOURCE  set if the script sources a file of a conda installation

# zorilla_find_env NAME sets zorilla_env to the directory of an environment that was sent. NAME may be a path.
zorilla_find_env() {
	zorilla_env=${1%/}
	case :${ZORILLA_CONDA_ENVS-} in
	*":${zorilla_env##*/}="*) ;;
	*) return 1 ;;
	esac
	set -- "${zorilla_env##*/}" ":$ZORILLA_CONDA_ENVS"
	zorilla_env=${2#*":$1="}
	zorilla_env=${zorilla_env%%:*}
}

# zorilla_site_tool TOOL prints the path of the host's own conda, mamba or micromamba.
zorilla_site_tool() (
	set +eu
	unset -f conda mamba micromamba
	eval @FUNCTIONS@ >/dev/null 2>&1
	IFS=:
	for dir in "${CONDA_EXE%/*}" "${MAMBA_EXE%/*}" $PATH; do
		if [ -x "$dir/$1" ] && [ ! -f "$dir/../conda.sh" ]; then
			echo "$dir/$1"
			exit 0
		fi
	done
	exit 1
)

# zorilla_site_activation TOOL ARGUMENT... prints the shell code with which the host's own tool activates an
# environment. It fails if the host lacks the tool or the environment.
zorilla_site_activation() (
	tool=$(zorilla_site_tool "$1") || exit
	shift
	"$tool" shell.posix activate "$@" 2>/dev/null || "$tool" shell activate --shell posix "$@" 2>/dev/null
)

# zorilla_read_scripts DIRECTORY sources the scripts in a directory, with the options -e and -u off.
zorilla_read_scripts() {
	zorilla_saved=$-
	set +eu
	for zorilla_script in "$1"/*.sh; do
		[ ! -f "$zorilla_script" ] || . "$zorilla_script"
	done
	case $zorilla_saved in *e*) set -e ;; esac
	case $zorilla_saved in *u*) set -u ;; esac
}

# zorilla_leave_env deactivates the active environment.
zorilla_leave_env() {
	[ -n "${CONDA_PREFIX-}" ] || return 0
	zorilla_read_scripts "$CONDA_PREFIX/etc/conda/deactivate.d"
	case :$PATH in
	*":$CONDA_PREFIX/bin:"*) PATH=${PATH%%"$CONDA_PREFIX/bin:"*}${PATH#*"$CONDA_PREFIX/bin:"} ;;
	esac
	unset CONDA_PREFIX CONDA_DEFAULT_ENV
}

# zorilla_enter_env NAME activates the environment in the directory zorilla_env.
zorilla_enter_env() {
	if [ "${CONDA_PREFIX-}" != "$zorilla_env" ]; then
		export PATH="$zorilla_env/bin:$PATH" CONDA_PREFIX="$zorilla_env"
		zorilla_read_scripts "$zorilla_env/etc/conda/activate.d"
	fi
	export CONDA_DEFAULT_ENV="$1"
}

# zorilla_activate TOOL ARGUMENT... implements activate. The host's own environment has priority.
zorilla_activate() {
	unset -f source . 2>/dev/null || :
	if zorilla_code=$(zorilla_site_activation "$@"); then
		eval "$zorilla_code"
		return
	fi
	zorilla_name=base zorilla_stack=
	shift
	for zorilla_word; do
		case $zorilla_word in
		--stack) zorilla_stack=1 ;;
		-*) ;;
		*) zorilla_name=$zorilla_word ;;
		esac
	done
	if ! zorilla_find_env "$zorilla_name"; then
		echo "zorilla: the conda environment $zorilla_name was not found on this host, and was not sent" >&2
		echo "  hint: create it on your own machine, and write its name in the script" >&2
		return 1
	fi
	[ -n "$zorilla_stack" ] || zorilla_leave_env
	zorilla_enter_env "$zorilla_name"
}

# zorilla_parse_run ARGUMENT... sets zorilla_name and zorilla_cwd from the flags of run, exports the variables
# of --env, and sets zorilla_skip to the number of arguments before the program. It fails for other commands.
zorilla_parse_run() {
	zorilla_name=@active zorilla_cwd=. zorilla_skip=$# zorilla_verb=
	while [ $# -gt 0 ]; do
		zorilla_flag=${1%%=*} zorilla_value=${1#*=}
		case $1 in
		-n | --name | -p | --prefix | -r | --root-prefix | --cwd | -e | --env | -a | --attach | --label | --rc-file | --log-level)
			shift
			zorilla_value=${1-}
			;;
		-*) ;;
		*)
			[ -z "$zorilla_verb" ] || break
			zorilla_verb=$1
			;;
		esac
		case $zorilla_flag in
		-n | --name | -p | --prefix) zorilla_name=$zorilla_value ;;
		--cwd) zorilla_cwd=$zorilla_value ;;
		-e | --env) [ "$zorilla_verb" != run ] || export "$zorilla_value" ;;
		esac
		[ $# -eq 0 ] || shift
	done
	zorilla_skip=$((zorilla_skip - $#))
	[ "$zorilla_verb" = run ]
}

# zorilla_program TOOL ARGUMENT... implements the programs conda, mamba and micromamba. It passes unknown commands
# and environments to the host's own tool. It replaces the shell, so that signals reach the user's program.
zorilla_program() {
	zorilla_tool=$1
	shift
	if zorilla_parse_run "$@" && zorilla_find_env "$zorilla_name"; then
		shift "$zorilla_skip"
		[ "${CONDA_PREFIX-}" = "$zorilla_env" ] || zorilla_leave_env
		zorilla_enter_env "$zorilla_name"
		cd "$zorilla_cwd" || exit
		exec "$@"
	fi
	case $* in
	shell*" hook"*) exec echo '. "$ZORILLA_CONDA/conda.sh"' ;;
	esac
	zorilla_path=$(zorilla_site_tool "$zorilla_tool") && exec "$zorilla_path" "$@"
	case $* in
	"info --base") exec echo "$ZORILLA_CONDA" ;;
	init*) exit 0 ;;
	activate*) zorilla_hint='first run eval "$(conda shell.posix hook)", or use bash' ;;
	*) zorilla_hint="use only run, activate and deactivate, with the name of an environment on your own machine" ;;
	esac
	echo "zorilla: this host has no $zorilla_tool for the command: $zorilla_tool $*" >&2
	echo "  hint: $zorilla_hint" >&2
	exit 127
}

# zorilla_function TOOL ARGUMENT... implements the shell functions conda, mamba and micromamba.
zorilla_function() {
	zorilla_tool=$1
	shift
	case ${1-} in
	activate)
		shift
		zorilla_activate "$zorilla_tool" "$@"
		;;
	deactivate) zorilla_leave_env ;;
	*) "$ZORILLA_CONDA/bin/$zorilla_tool" "$@" ;;
	esac
}

zorilla_define_tools() {
	conda() { zorilla_function conda "$@"; }
	mamba() { zorilla_function mamba "$@"; }
	micromamba() { zorilla_function micromamba "$@"; }
}
zorilla_define_tools

# zorilla_source FILE ARGUMENT... implements source. It accepts the files of a conda installation that the host
# lacks.
zorilla_source() {
	case $1 in
	*/etc/profile.d/conda.sh | */etc/profile.d/*mamba.sh)
		[ -r "$1" ] || return 0
		;;
	activate | */bin/activate)
		if [ $# -gt 1 ]; then
			[ "$1" = activate ] || [ ! -r "$1" ] || export CONDA_EXE="${1%/*}/conda"
			shift
			conda activate "$@"
			return
		elif [ ! -r "$1" ] && zorilla_find_env "${1%/bin/activate}"; then
			conda activate "${1%/bin/activate}"
			return
		fi
		;;
	esac
	builtin source "$@" || return
	zorilla_define_tools
}

if [ -n "${ZORILLA_CONDA_SOURCE-}" ] && [ -n "${BASH_VERSION-}" ] && ! shopt -qo posix; then
	unset ZORILLA_CONDA_SOURCE
	eval 'source() { zorilla_source "$@"; }; .() { zorilla_source "$@"; }'
fi
