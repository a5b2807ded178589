# Configures the node. Arguments: the directory of the programs, the node's address, the shared directory.
ln -s "$1"/kube* "$1/etcd" /usr/local/bin/
mkdir -p /etc/kubernetes /etc/cni/net.d /root/.kube
mkdir -m 1777 "$3"
cd /etc/kubernetes

certificate() {
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 7 -keyout "$1.key" -out "$1.pem" -subj "${@:2}" 2>/dev/null
}
leaf=(-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE)
certificate ca /CN=ca
certificate node /CN=node "${leaf[@]}" -addext "subjectAltName=DNS:kube.test,IP:$2"
certificate admin /O=system:masters/CN=admin "${leaf[@]}"
certificate alice /CN=alice "${leaf[@]}"
printf '%s\n' secret,alice,2000 admin,admin,1,system:masters >tokens.csv

cat >admin.conf <<END
clusters: [{name: test, cluster: {server: "https://kube.test:6443", certificate-authority: $PWD/ca.pem}}]
users: [{name: admin, user: {client-certificate: $PWD/admin.pem, client-key: $PWD/admin.key}}]
contexts: [{name: test, context: {cluster: test, user: admin, namespace: lab}}]
current-context: test
END
cp admin.conf /root/.kube/config

cat >config <<END
clusters: [{name: test, cluster: {server: "https://$2:6443", certificate-authority: ca.pem}}]
users:
- {name: token, user: {token: secret}}
- {name: expired, user: {token: old}}
- {name: anonymous, user: {}}
- {name: admin, user: {token: admin}}
- {name: certificate, user: {client-certificate: alice.pem, client-key: alice.key}}
- name: plugin
  user:
    exec:
      apiVersion: client.authentication.k8s.io/v1
      command: echo
      args: ['{"apiVersion": "client.authentication.k8s.io/v1", "kind": "ExecCredential", "status": {"token": "secret"}}']
contexts:
- {name: test, context: {cluster: test, user: token}}
- {name: expired, context: {cluster: test, user: expired}}
- {name: anonymous, context: {cluster: test, user: anonymous}}
- {name: admin, context: {cluster: test, user: admin}}
- {name: certificate, context: {cluster: test, user: certificate}}
- {name: plugin, context: {cluster: test, user: plugin}}
END

# The kubelet insists on writing these settings, among them kernel.panic. It gets plain files instead.
test ! -w /proc/sys/kernel/panic
for setting in kernel/{panic,panic_on_oops,keys/root_maxkeys,keys/root_maxbytes} vm/{overcommit_memory,panic_on_oom}; do
	cat "/proc/sys/$setting" >"/run/${setting##*/}"
	mount --bind "/run/${setting##*/}" "/proc/sys/$setting"
done
umount /sys/fs/cgroup/unified 2>/dev/null || true # crun refuses both versions of cgroups side by side
mount --make-rshared /
ln -s null /dev/kmsg
echo 0123456789abcdef0123456789abcdef >/etc/machine-id
touch /etc/resolv.conf

cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates: {KubeletInUserNamespace: true}
authentication: {x509: {clientCAFile: $PWD/ca.pem}}
clusterDNS: [10.96.0.10]
failCgroupV1: false
failSwapOn: false
cgroupsPerQOS: false
enforceNodeAllocatable: []
oomScoreAdj: 0
makeIPTablesUtilChains: false
evictionHard: {memory.available: 1Mi}
imageGCHighThresholdPercent: 100
END

ip link add pods up type bridge
ip address add 10.244.0.1/24 dev pods
cat >/etc/cni/net.d/pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods",
	"ipam": {"type": "host-local", "subnet": "10.244.0.0/24", "routes": [{"dst": "0.0.0.0/0", "gw": "10.244.0.1"}]}}]}
END

# The runtime leaves cgroups alone, and adds the shared directory and Java to every container.
cat >/usr/local/bin/runtime <<END
#!/bin/sh
for argument; do
	if [ "\$previous" = --bundle ]; then
		config=\$(jq '.mounts += [("$3", "/usr/lib/jvm", "/etc/java-17-openjdk") | {destination: ., source: ., type: "bind", options: ["rbind"]}]' "\$argument/config.json")
		printf '%s\n' "\$config" >"\$argument/config.json"
	fi
	previous=\$argument
done
exec crun --cgroup-manager=disabled "\$@"
END
chmod 755 /usr/local/bin/runtime

cat >/etc/containerd/config.toml <<END
version = 2
root = "/var/lib/node/containerd"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/debian:stable-slim"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
cni.bin_dir = "/usr/lib/cni"
containerd.runtimes.runc.runtime_type = "io.containerd.runc.v2"
containerd.runtimes.runc.options.BinaryName = "/usr/local/bin/runtime"
[plugins."io.containerd.monitor.v1.cgroups"]
no_prometheus = true
END
