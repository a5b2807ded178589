# Starts OpenPBS on a host of a test cluster, as root. The first run creates PBS_HOME
# and, on the head node, the queues. Arguments: HEAD NODE...
set -e
head=$1
shift
pbs=/opt/pbs home=/var/spool/pbs
PATH=$pbs/bin:$pbs/sbin:$PATH
export PATH

# Grid Engine has commands of the same names, which come first in any user's PATH.
for c in $pbs/bin/*; do rm -f "/usr/bin/${c##*/}"; done
# The commands are on the PATH only on the head node. Jobs must search for them.
[ "$(hostname)" != "$head" ] || ln -s $pbs/bin/* /usr/bin/
# Each command authenticates from one of about 500 privileged ports, which then stays in TIME_WAIT for a minute.
# The tests poll often enough to use them all. This limit applies only to the host's network namespace.
echo 100 >/proc/sys/net/ipv4/tcp_max_tw_buckets
first=
if [ ! -e $home/pbs_version ]; then
	first=yes
	# PostgreSQL creates its socket in this directory.
	install -d -m 2775 -o postgres -g postgres /run/postgresql
	$pbs/libexec/pbs_habitat >/var/log/pbs_habitat 2>&1 || { cat /var/log/pbs_habitat >&2; exit 1; }
fi

if [ "$(hostname)" != "$head" ]; then
	# Poll jobs every few seconds, and use cp instead of scp for shared directories.
	cat >$home/mom_priv/config <<-EOF
		\$clienthost $head
		\$usecp *:/home /home
		\$usecp *:/shared /shared
		\$min_check_poll 1
		\$max_check_poll 3
		\$restrict_user_maxsysid 999
	EOF
	exec pbs_mom
fi

install -d -m 2775 -o postgres -g postgres /run/postgresql
[ -z "$first" ] || sed -i 's/^resources: "/&ngpus, /' $home/sched_priv/sched_config
pbs_comm
pbs_sched
pbs_server
[ -n "$first" ] || exit 0
i=0
until qstat -B >/dev/null 2>&1; do
	[ $((i += 1)) -lt 300 ] || { echo "pbs_server does not respond" >&2; exit 1; }
	sleep 0.1
done
{
	cat <<-EOF
		set server scheduling = True
		set server scheduler_iteration = 5
		set server job_history_enable = True
		set server flatuid = True
		set server node_fail_requeue = 5
		create resource ngpus type=long, flag=nh
		set queue workq resources_max.walltime = 04:00:00
		create queue short queue_type=execution, enabled=True, started=True, resources_max.walltime=00:02:00, resources_default.walltime=00:01:00
		create queue members queue_type=execution, enabled=True, started=True, acl_group_enable=True, acl_groups=physics
		create queue down queue_type=execution, enabled=True, started=False
		create queue closed queue_type=execution, enabled=False, started=True
	EOF
	for h; do
		echo "create node $h"
		echo "set node $h resources_available.ncpus = 2"
		echo "set node $h resources_available.mem = 1000mb"
	done
	echo "set node $h resources_available.ngpus = 2"
} | qmgr >/var/log/pbs_qmgr 2>&1 || { cat /var/log/pbs_qmgr >&2; exit 1; }
