#!/bin/sh
# Process 1 of the virtual machine with NFS. It starts sshd last, so the machine is ready when a login succeeds.
set -e
export PATH=/usr/sbin:/usr/bin:/sbin:/bin

mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t tmpfs -o mode=755 run /run
mount -t devtmpfs dev /dev
mkdir -p /dev/pts /dev/shm /run/sshd /run/rpcbind
mount -t devpts pts /dev/pts
mount -t tmpfs shm /dev/shm
ln -s /proc/self/fd /dev/fd
ln -s fd/0 /dev/stdin
ln -s fd/1 /dev/stdout
ln -s fd/2 /dev/stderr

modprobe -a virtio_net nfsd nfsv3 nfsv4
hostname old
echo '127.0.0.1 localhost old' >/etc/hosts
rm -f /etc/resolv.conf
ip link set lo up
ip link set eth0 up
ip address add 10.0.2.15/24 dev eth0

mkdir -p /export/home /nfs3 /nfs4 /etc/lmod/modules
mkdir -m 1777 /export/nfs3 /export/nfs4
useradd -p '*' -s /bin/bash alice
useradd -p '*' -s /bin/tcsh carol
install -d -o alice /export/home/alice
install -d -o carol /export/home/carol
echo 'setenv("GREETING", "hello")' >/etc/lmod/modules/greeting.lua

mount -t nfsd nfsd /proc/fs/nfsd
rpcbind
rpc.statd --no-notify
exportfs -o rw,async,no_subtree_check,fsid=0 127.0.0.1:/export
rpc.mountd
rpc.nfsd --grace-time 10 4
mount -t nfs -o vers=4.2 127.0.0.1:/home /home
mount -t nfs -o vers=4.2 127.0.0.1:/nfs4 /nfs4
mount -t nfs -o vers=3 127.0.0.1:/export/nfs3 /nfs3

# The server grants no lock during its grace period, and a pilot needs one to start.
for dir in /nfs3 /nfs4; do
	flock $dir/probe rm $dir/probe
done

exec tini -- /usr/sbin/sshd -D -h /boot/host_key -o AuthorizedKeysFile=/boot/authorized_keys -o UsePAM=no
