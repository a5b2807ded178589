# Leaves a host of the testbed with the engine that $1 names. $2 is a conda environment with Apptainer.
mkdir /opt/engines
mv /usr/bin/podman /usr/bin/docker /opt/engines
rm -f /usr/local/bin/docker /usr/bin/apptainer /usr/bin/singularity
mount -o remount,size=3g /tmp

# Stand-ins for a GPU. The device is a copy of /dev/zero.
mkdir /opt/driver
cp /usr/lib/"$(uname -m)"-linux-gnu/libz.so.1 /opt/driver/libcuda.so.1
printf '#!/bin/sh\ncase $1 in *name) echo "0, GPU-a, NVIDIA A100" ;; esac\n' >/opt/driver/nvidia-smi
chmod +x /opt/driver/nvidia-smi
mknod -m 666 /dev/nvidia0 c 1 5

case $1 in
setuid)
	# Apptainer permits its setuid starter only in the directory for which it was compiled.
	prefix=$("$2/bin/apptainer" buildcfg | sed -n 's/^PREFIX=//p')
	mkdir -p "$prefix"
	mount --bind "$2" "$prefix"
	install -m 4755 "$prefix/libexec/apptainer/bin/starter" "$prefix/libexec/apptainer/bin/starter-suid"
	ln -s "$prefix/bin/apptainer" /usr/bin
	;;
rootless)
	ln -s "$2/bin/apptainer" /usr/bin
	;;
podman | subuid)
	ln -s /opt/engines/podman /usr/bin
	mount -t cgroup2 -o ro none /sys/fs/cgroup
	[ "$1" = podman ] || echo alice:100000:65536 | tee /etc/subuid >/etc/subgid
	;;
docker)
	ln -s /opt/engines/docker /usr/bin
	mount -t cgroup2 none /sys/fs/cgroup
	mkdir -p /var/lib/docker /etc/docker /opt/docker
	mount -t tmpfs none /var/lib/docker
	echo '{"group": "alice", "bridge": "none", "iptables": false, "ip-forward": false,
		"cgroup-parent": "/zorilla-testbed", "exec-root": "/opt/docker", "pidfile": "/opt/docker/pid"}' >/etc/docker/daemon.json
	;;
esac
