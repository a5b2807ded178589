# A fake of the PBS commands that the dialect uses.
name=${0##*/}
count "$name $*"
fault "$name"

full() { # ID TASK STATE CODE: prints the task like qstat -f, if it is selected
	read -r jobname <"$jobs/$1/name"
	label=$1.pbs0
	if [ "$2" != 0 ]; then
		label="$1[$2].pbs0"
		if [ "$2" = 1 ]; then
			printf 'Job Id: %s[].pbs0\n    Job_Name = %s\n    job_state = B\n    Exit_status = 0\n\n' "$1" "$jobname"
		fi
	fi
	end=F
	[ "$2" = 0 ] || end=X
	case $3 in
	PENDING) s=Q ;;
	RUNNING) s=R ;;
	*) s=$end ;;
	esac
	if [ -n "$only" ]; then
		case " $only " in
		*" $label "* | *" $1[].pbs0 "*) ;;
		*) return ;;
		esac
	fi
	if [ $s = F ] && [ -f "$GAT_QUEUE/no-history" ]; then
		echo "qstat: Unknown Job Id $label" >&2
		return
	fi
	if [ $s = F ] && [ -z "$history" ]; then
		echo "qstat: $label Job has finished, use -x or -H to obtain historical job information" >&2
		return
	fi
	printf 'Job Id: %s\n    Job_Name = %s\n    job_state = %s\n    Variable_List = A=\\x,B=very\n\tlong\n    comment = Job run at Sun Nov 22 at 11:45 on (p2:ncpus=1) and som\n\tething\n' "$label" "$jobname" "$s"
	code=$4
	[ "$code" -le 128 ] || [ "$code" -eq 255 ] || code=$((code + 128))
	case $s in
	F | X) [ ! -f "$jobs/$1/$2/pid" ] || echo "    Exit_status = $code" ;;
	esac
	echo
}

parents() {
	case $3 in
	PENDING | RUNNING) ;;
	*) return ;;
	esac
	if [ "$2" = 0 ]; then echo "$1.pbs0"; else echo "$1[].pbs0"; fi
}

split() { # ID: sets job and task
	job=${1%%.*} task=0
	case $job in
	*'['*) task=${job#*'['} task=${task%']'} job=${job%%'['*} ;;
	esac
}

case $name in
qsub)
	last= jobname=STDIN nodes=1
	while [ $# -gt 0 ]; do
		case $1 in
		-J) last=${2#1-} ;;
		-N) jobname=$2 ;;
		-l)
			case $2 in
			select=*) nodes=${2#select=} nodes=${nodes%%:*} ;;
			esac
			;;
		-q) [ "$2" != nope ] || { echo "qsub: Unknown queue" >&2; exit 170; } ;;
		esac
		shift
	done
	new
	echo "$jobname" >"$jobs/$id/name"
	cat >"$jobs/$id/script"
	[ ! -f "$GAT_QUEUE/banner" ] || cat "$GAT_QUEUE/banner"
	if [ -z "$last" ]; then
		n=1
		while [ "$n" -le "$nodes" ]; do
			printf 'p%s\n' "$n"
			n=$((n + 1))
		done >"$jobs/$id/nodes"
		enqueue 0 PBS_JOBID="$id.pbs0" NCPUS=2 PBS_NODEFILE="$jobs/$id/nodes"
		echo "$id.pbs0"
	else
		n=1
		while [ "$n" -le "$last" ]; do
			enqueue "$n" PBS_JOBID="$id[$n].pbs0" NCPUS=2
			n=$((n + 1))
		done
		echo "$id[].pbs0"
	fi
	;;
qselect)
	each parents | sort -u
	;;
qstat)
	history= only=
	case "$*" in
	--version) echo "pbs_version = 23.06.06"; exit ;;
	-help) echo "qstat: invalid option -- 'e'" >&2; exit 2 ;;
	-B*)
		printf 'Server: pbs0\n    server_state = Active\n    default_queue = workq\n    max_array_size = 10000\n\n'
		exit
		;;
	-Q*)
		printf 'Queue: workq\n    queue_type = Execution\n    resources_max.walltime = 24:00:00\n    enabled = True\n    started = True\n\nQueue: closed\n    enabled = False\n    started = True\n\n'
		exit
		;;
	esac
	while [ $# -gt 0 ]; do
		case $1 in
		-x) history=yes ;;
		-*) ;;
		*) only="$only $1" ;;
		esac
		shift
	done
	if [ -n "$history" ] && [ -f "$GAT_QUEUE/no-history" ]; then
		for a in $only; do
			echo "qstat: PBS is not configured to maintain job history $a" >&2
		done
		exit 0
	fi
	each full
	for a in $only; do
		split "$a"
		if [ "${a#*.}" != pbs0 ] || [ ! -d "$jobs/$job" ]; then
			echo "qstat: Unknown Job Id $a" >&2
		fi
	done
	;;
qdel)
	s=0
	for a; do
		split "$a"
		if [ "${a#*.}" != pbs0 ] || ! known "$job" "$task"; then
			echo "qdel: Unknown Job Id $a" >&2
			s=153
		elif ! kill_task "$job" "$task"; then
			case $a in
			*\[[0-9]*) echo "qdel: Request invalid for finished array subjob $a" >&2 && s=55 ;;
			*) echo "qdel: Job has finished $a" >&2 && s=35 ;;
			esac
		fi
	done
	exit $s
	;;
pbsdsh) # -n NUMBER -- COMMAND...: runs it with a minimal environment and no input, and exits with 0
	shift 3
	env -i PBS_JOBID=x "$@" </dev/null >/dev/null 2>&1 || echo "pbsdsh: task 0x00000002 exit status $?"
	;;
ssh) # -o OPTION... HOST LINE
	while [ "$1" = -o ]; do
		shift 2
	done
	shift
	exec env -i PATH=/usr/bin:/bin /bin/sh -c "$*"
	;;
pbsnodes)
	printf 'p1\n     Mom = p1\n     state = free\n     resources_available.mem = 24684096kb\n     resources_available.ncpus = 2\n     resources_assigned.ncpus = 1\n\np2\n     state = down\n     resources_available.mem = 4gb\n     resources_available.ncpus = 2\n     resources_assigned.ncpus = 0\n'
	;;
esac
