// Package kubernetes starts a Kubernetes cluster of one node in a testbed: the programs of conda-forge, with
// Debian's containerd.
//
// The node changes no cgroup and no setting of the kernel, so it does not enforce the limits of pods.
package kubernetes

import (
	_ "embed"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

// The cluster has these namespaces. Both admit only restricted pods.
const (
	URL      = "k8s://test/lab"
	QuotaURL = "k8s://test/full" // its quota allows no pod
)

// Shared is a directory of the node that all containers have at the same path.
const Shared = "/var/lib/node/shared"

const (
	pki          = "/etc/kubernetes/"
	startTimeout = 4 * time.Minute
)

var (
	//go:embed node.sh
	nodeScript string
	//go:embed images.sh
	imagesScript string
)

// A Cluster is a running cluster. Its node claims to have one GPU.
type Cluster struct {
	// Node is the cluster's only host. Its root can run kubectl as the administrator.
	Node *testbed.Host

	stopAPIServer func()
}

// Start boots the host "kube" and starts a cluster on it. It needs micromamba.
func Start(t testing.TB, g *testbed.Grid) *Cluster {
	t.Helper()
	programs := testbed.Cached(t, "kubernetes", `micromamba create -y -p "$PWD/env" -c conda-forge "$@"`,
		"kubernetes-server=1.34", "kubernetes-node=1.34", "kubernetes-client=1.34", "etcd")
	h := g.Boot(t, testbed.Server{
		Name:   "kube",
		Root:   testbed.Root{Release: "bookworm", Packages: []string{"containerd", "crun", "containernetworking-plugins", "iptables"}},
		Mounts: map[string]string{programs: programs, "/sys/fs/cgroup": "/sys/fs/cgroup"},
		Disks:  []string{"/var/lib/node"},
	})[0]
	c := &Cluster{Node: h}
	h.Run(t, nodeScript, programs+"/env/bin", h.Addr, Shared)
	h.Daemon(t, "root", "containerd")
	h.Daemon(t, "root", "etcd", "--data-dir=/var/lib/node/etcd", "--unsafe-no-fsync", "--log-level=warn")
	c.startAPIServer(t)
	h.Await(t, startTimeout, "ctr version")
	h.Run(t, imagesScript)
	h.Await(t, startTimeout, "kubectl get --raw /readyz")
	admin := "--kubeconfig=" + pki + "admin.conf"
	h.Daemon(t, "root", "kube-controller-manager", admin, "--leader-elect=false", "--secure-port=0", "--root-ca-file="+pki+"ca.pem")
	h.Daemon(t, "root", "kube-scheduler", admin, "--leader-elect=false", "--secure-port=0")
	h.Daemon(t, "root", "kubelet", admin, "--config="+pki+"kubelet.yaml", "--root-dir=/var/lib/node/kubelet", "--node-ip="+h.Addr)
	h.Run(t, `for namespace in lab full; do
		kubectl create namespace $namespace
		kubectl label namespace $namespace pod-security.kubernetes.io/enforce=restricted
		kubectl -n $namespace create rolebinding alice --clusterrole edit --user alice
	done
	kubectl -n full create quota none --hard pods=0`)
	h.Await(t, startTimeout, `kubectl wait --for condition=Ready node/kube --timeout 1s; kubectl get serviceaccount default`)
	h.Run(t, `kubectl patch node kube --subresource status --type merge -p '{"status": {"capacity": {"nvidia.com/gpu": "1"}}}'`)
	h.Baseline(t)
	return c
}

func (c *Cluster) startAPIServer(t testing.TB) {
	c.stopAPIServer = c.Node.Daemon(t, "root", "kube-apiserver",
		"--etcd-servers=http://127.0.0.1:2379",
		"--watch-cache=false", // the cache needs a newer etcd
		"--advertise-address="+c.Node.Addr,
		"--service-cluster-ip-range=10.96.0.0/24",
		"--authorization-mode=RBAC",
		"--tls-cert-file="+pki+"node.pem",
		"--tls-private-key-file="+pki+"node.key",
		"--client-ca-file="+pki+"ca.pem",
		"--token-auth-file="+pki+"tokens.csv",
		"--service-account-key-file="+pki+"node.pem",
		"--service-account-signing-key-file="+pki+"node.key",
		"--service-account-issuer=https://kube.test:6443",
		"--kubelet-client-certificate="+pki+"admin.pem",
		"--kubelet-client-key="+pki+"admin.key")
}

// RestartAPIServer kills the API server, which breaks all exec connections, and waits until a new one is
// ready.
func (c *Cluster) RestartAPIServer(t testing.TB) {
	t.Helper()
	c.stopAPIServer()
	c.startAPIServer(t)
	c.Node.Await(t, startTimeout, "kubectl get --raw /readyz")
}

// Install writes alice's kubeconfig to .kube/config in a home directory. Its contexts log in with a token
// ("test"), a client certificate ("certificate"), a credential plugin ("plugin"), an invalid token
// ("expired"), no credential ("anonymous") and the administrator's token ("admin").
func (c *Cluster) Install(t testing.TB, home string) {
	t.Helper()
	t.Setenv("KUBECONFIG", "")
	dir := filepath.Join(home, ".kube")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"config", "ca.pem", "alice.pem", "alice.key"} {
		data, err := c.Node.ReadFile(pki + name)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// Objects returns the names of all Jobs, pods and Secrets.
func (c *Cluster) Objects(t testing.TB) []string {
	t.Helper()
	return strings.Fields(c.Node.Run(t, "kubectl get jobs,pods,secrets --all-namespaces --output name"))
}

// Image returns a reference with a digest to an image that the node has. Its PATH has the program "greet",
// which acts like echo.
func (c *Cluster) Image(t testing.TB) string {
	t.Helper()
	return strings.TrimSpace(c.Node.Run(t, `from=docker.io/library/debian:stable-slim
		to=image.test/own@$(ctr -n k8s.io images list "name==$from" | awk 'NR == 2 { print $3 }')
		ctr -n k8s.io images tag --force "$from" "$to"`))
}
