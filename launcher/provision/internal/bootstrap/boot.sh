# This script runs as root, early in every boot. The lines above set its variables, and define holds_results.
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
umask 022
state=/var/lib/zorilla reply=/run/zorilla ask=/run/zorilla/ask key=/etc/ssh/zorilla_host_key
[ ! -d $reply ] || exit 0
mkdir -p $reply $state
exec </dev/null >/dev/null 2>&1 # cloud-init waits for the end of the output

# When a service of cloud-init fails or is stopped, systemd kills every process in its control group.
for group in /sys/fs/cgroup /sys/fs/cgroup/systemd /sys/fs/cgroup/unified; do
	[ ! -e $group/cgroup.procs ] || echo $$ >$group/cgroup.procs
done

# say writes to the console. The provider stores that output, also after the instance has ended.
say() { echo "zorilla: $*" >>/dev/console; }

# off terminates the instance for the reason $1. It needs no service manager. The console may block,
# so the message is written in the background.
off() {
	say "powering off: $1" &
	sleep 0.2
	exec poweroff -f
}

# tick sets $up to the seconds since boot, which do not depend on the system date.
tick() { IFS=. read -r up _ </proc/uptime; }

# lifetime_timer starts first, in a process that does nothing else. The deadline survives a reboot.
lifetime_timer() {
	trap 'off "the lifetime timer was killed"' EXIT TERM
	echo -1000 >/proc/self/oom_score_adj
	now=$(date +%s)
	[ $((now + lifetime)) -gt "$expires" ] || expires=$((now + lifetime))
	[ -s $state/deadline ] || echo "$expires" >$state/deadline
	read -r deadline <$state/deadline
	[ $((deadline - now)) -gt "$lifetime" ] || lifetime=$((deadline - now))
	tick
	end=$((up + lifetime))
	while tick && [ "$up" -lt $end ] && [ "$(date +%s)" -lt "$deadline" ]; do sleep 2; done
	off "the lifetime is over"
}
trap '' HUP
lifetime_timer &

# Power off after a reboot: the pilot is gone, and the traffic counters would restart at zero.
[ ! -e $state/used ] || off "the instance has rebooted"

# try runs a command if it exists. Otherwise it fails silently, so that the log ends with the real error.
try() { command -v "$1" >/dev/null && "$@"; }

# The instance metadata contains this script, so only root may read it, unless workers need it for the
# credentials of a role. Traffic within the subnet is free, except for SSH, which a jump host passes on.
# SSH, the public hub and the launcher may use the whole quota, other traffic only a quarter. Beyond that it is
# rejected, so that a program gets an error instead of waiting on a paid instance.
firewall() {
	export DEBIAN_FRONTEND=noninteractive
	for _ in 1 2 3 4 5; do # cloud-init may still be configuring the package repositories
		! command -v nft || break
		{ apt-get update && apt-get install -y -o DPkg::Lock::Timeout=120 nftables; } ||
			try dnf install -y nftables || try yum install -y nftables || try zypper -n install nftables || sleep 10
	done
	device=$(ip -4 route show default | sed -n '1s/.* dev \([^ ]*\).*/\1/p')
	own=$(ip -4 route show dev "$device" scope link | sed -n 's,^\([0-9.]*/[0-9]*\) .*,\1,p' | head -n 1)
	[ -n "$role" ] || metadata='ip daddr 169.254.169.254 meta skuid != 0 drop'
	nft -f - <<EOF
table inet zorilla {
	quota out { over $out bytes }
	quota inner { over $inner bytes }
	quota other { over $((out / 4)) bytes }
	chain sent {
		type filter hook output priority 0
		$metadata
		oifname "lo" accept
		ip daddr 169.254.0.0/16 accept
		tcp sport 22 goto internet
		${own:+ip daddr $own accept}
		${subnets:+ip daddr $subnets goto nearby}
		tcp sport $hub goto internet
		${allow:+ip daddr $allow goto internet}
		quota name "other" goto refused
		goto internet
	}
	chain refused { meta l4proto tcp reject with tcp reset; reject; }
	chain nearby { quota name "inner" drop; }
	chain internet { quota name "out" drop; }
}
EOF
}

# used prints how many bytes of a quota are used.
used() { nft -j list quota inet zorilla "$1" | sed -n 's/.*"used": *\([0-9]*\).*/\1/p'; }

# account creates the only user who can log in. It has no password and no sudo.
account() {
	id zorilla || useradd -m -d /home/zorilla -p '*' -s "$(command -v bash || echo /bin/sh)" zorilla || return
	rm -f $key.own $key.own.pub
	ssh-keygen -q -t ed25519 -N '' -C '' -f $key.own && cp $key.own.pub $reply/key &&
		mkdir -p $ask $state/scratch && chown zorilla $ask $state/scratch &&
		echo "$user_key" >/etc/ssh/zorilla_authorized_keys
}

reload() { kill -HUP "$(cat /run/sshd.pid)"; }

# notice makes the pilot stop its workers and send their checkpoints to the launcher.
notice() { [ -e $reply/stop ] || { echo "$1" >$reply/new && mv $reply/new $reply/stop; }; }

reclaimed() {
	url=http://169.254.169.254/latest
	token=$(curl -fs -m 1 -X PUT -H 'X-aws-ec2-metadata-token-ttl-seconds: 60' $url/api/token) &&
		echo "X-aws-ec2-metadata-token: $token" | curl -fs -m 1 -H @- $url/meta-data/spot/instance-action
}

# monitor polls for a spot interruption and checks the traffic quotas.
monitor() {
	while sleep 5; do
		[ -z "$spot" ] || ! reclaimed || notice "$spot"
		sent=$(used out)
		[ "$sent" -lt "$out" ] || off "the traffic quota is used up"
		[ "$sent" -lt $((out / 10 * 9)) ] && [ "$(used inner)" -lt $((inner / 10 * 9)) ] || notice "$traffic"
	done
}

# in_use succeeds while the idle timer must not expire. A killed hub leaves its results on the disk. Without the last
# test, they would end with the instance before a launcher can start the next hub. See TestIdleTimer.
in_use() {
	! pgrep -u zorilla -f " agent $run" || return 0
	for dir in "$state"/scratch/*/"s-$run"; do
		! holds_results "$dir" || return 0
	done
	return 1
}

# watch is the idle timer. It also serves the two requests that need root: rekey and seal.
watch() {
	trap 'off "the idle timer was killed"' EXIT TERM
	echo -1000 >/proc/self/oom_score_adj
	tick
	end=$((up + login))
	while tick && [ "$up" -lt $end ]; do
		if [ ! -e $state/used ]; then
			[ -e $ask/rekey ] || { sleep 0.2 || sleep 1; continue; }
			: >$state/used && sync $state && mv $key.own $key || off "cannot replace the host key"
			reload
			echo yes >$reply/rekey
			end=$((up + join))
		fi
		if [ -e $ask/seal ]; then
			nft insert rule inet zorilla sent quota over "$last" bytes drop &&
				echo "$(used out) $(used inner) $(($(used other) >= out / 4))" >$reply/seal
			sleep 10
			off "the launcher has released the instance"
		fi
		if in_use; then
			end=$((up + idle))
			# The provider does not charge for the first hour of an instance that it reclaims.
			[ ! -e $reply/stop ] || end=$((up + 150))
		fi
		sleep 1
	done
	[ -e $state/used ] || off "nobody logged in"
	off "no pilot is running"
}
watch &

(umask 077 && echo "$host_key" >$key)
rm -f /etc/ssh/zorilla_authorized_keys
cat >/etc/ssh/sshd_config <<EOF
HostKey $key
PidFile /run/sshd.pid
AllowUsers zorilla
AuthorizedKeysFile /etc/ssh/zorilla_authorized_keys
AuthenticationMethods publickey
Subsystem sftp internal-sftp
EOF
reload

# Images and sandboxes need user namespaces, which Ubuntu restricts.
sysctl kernel.apparmor_restrict_unprivileged_userns=0

# fail powers off after a step of the setup has failed. It first copies the end of the log to the console.
fail() {
	tail -n 3 $state/log | while read -r line; do say "$line"; done
	off "$1"
}

# Logins work only after the quota is set. The boot continues, because installing nftables may need that.
{
	firewall || fail "cannot install or configure nftables"
	account || fail "cannot create the user zorilla"
	say "ready for logins" &
	monitor >/dev/null 2>&1
} >$state/log 2>&1 &
