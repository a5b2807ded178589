// Package unicorex runs a real UNICORE/X server on a testbed host.
//
// The server runs as alice and starts jobs with its embedded target system interface (TSI), because the TSI
// that sites use is not published as a package. That interface knows no scheduler, so the script run.sh takes
// the scheduler's place.
package unicorex

import (
	"crypto/x509"
	_ "embed"
	"encoding/json"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

// Password is the password of alice.
const Password = "open sesame"

// Passphrase protects the files ed25519.locked and alice.locked in [Server.Files].
const Passphrase = "a passphrase"

// dir is the server's directory on its host.
const dir = "/var/lib/unicore"

var (
	//go:embed setup.sh
	setupScript string
	//go:embed run.sh
	runScript string
)

// Require skips the test unless slow suites are enabled, and installs the server. It returns the directory of
// the server's jars. Call it before the hosts are started.
func Require(t testing.TB) string {
	t.Helper()
	long.Require(t)
	testbed.Require(t, "maven", "curl", "openssl", "python3")
	return testbed.Maven(t, "eu.unicore", "uas-core", "3.0.0") // UNICORE 11.0.0
}

// A Server is a UNICORE/X server with one queue, "batch".
type Server struct {
	Host *testbed.Host

	// Files is a directory on this machine with alice's credentials: password, the SSH keys ed25519, rsa
	// and ecdsa, and the certificate alice.pem with alice.key. The server does not know the certificate
	// mallory.pem, which has the same key. The authority's certificate is ca.pem.
	Files string

	jars string
	jobs string // parent of the jobs' directories
	stop func()
}

// Start starts a server that runs jobs on the host itself. It runs until the host stops.
func Start(t testing.TB, h *testbed.Host) *Server {
	t.Helper()
	return start(t, h, dir+"/jobs", "")
}

// StartOn starts a server on the head node of a Slurm cluster with a shared directory. It runs each batch job
// on a compute node of its own.
func StartOn(t testing.TB, c *testbed.Cluster) *Server {
	t.Helper()
	s := start(t, c.Head, c.Spec.Shared+"/unicore", "srun --quiet --nodes=1 --ntasks=1 --exclusive")
	for _, node := range c.Nodes {
		node.Baseline(t) // the nodes see the server's new directory
	}
	return s
}

func start(t testing.TB, h *testbed.Host, jobs, launcher string) *Server {
	t.Helper()
	s := &Server{Host: h, Files: t.TempDir(), jars: Require(t), jobs: jobs}
	ca := gatekeeper.NewCA(t, "testbed")
	host := ca.Issue(t, h.Name, func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.ParseIP(h.Addr)} })
	alice := ca.Issue(t, "alice")
	h.Run(t, `mkdir -p "$1/user"`, dir)
	for name, data := range map[string][]byte{
		"run.sh":           []byte(strings.ReplaceAll(runScript, "LAUNCHER", launcher)),
		"host.pem":         host.CertPEM(),
		"host.key":         host.KeyPEM(),
		"user/ca.pem":      ca.CertPEM(),
		"user/alice.pem":   alice.CertPEM(),
		"user/alice.key":   alice.KeyPEM(),
		"user/mallory.pem": ca.Issue(t, "mallory").CertPEM(),
	} {
		check(t, h.WriteFile(dir+"/"+name, data, 0o700))
	}
	for _, name := range strings.Fields(h.Run(t, setupScript, dir, h.Addr, jobs, Password, Passphrase)) {
		data, err := h.ReadFile(dir + "/user/" + name)
		check(t, err)
		check(t, os.WriteFile(filepath.Join(s.Files, name), data, 0o600))
	}
	s.run(t)
	h.Baseline(t)
	return s
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// run starts the server's process and waits until it serves requests.
func (s *Server) run(t testing.TB) {
	t.Helper()
	s.stop = s.Host.Daemon(t, "alice", "sh", "-c", `cd "$0" && exec java -Xmx256m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData \
-Djava.io.tmpdir="$0" -cp "$1/*" eu.unicore.uas.UAS main.config`, dir, s.jars)
	s.Host.Await(t, 5*time.Minute, request, s.request("factories/default_target_system_factory", "application/json")...)
}

// Restart kills the server and starts it again. The processes of its jobs continue to run.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	s.stop()
	s.run(t)
}

// LimitJobs restarts the server with a quota of n jobs for each user. Call it before the first job.
func (s *Server) LimitJobs(t testing.TB, n int) {
	t.Helper()
	s.Host.Run(t, `echo "container.services.maxInstancesPerUser.JobManagement=$2" >>"$1/main.config"`, dir, strconv.Itoa(n))
	s.Restart(t)
	s.Host.Baseline(t)
}

// FillDisk leaves no space for the files of jobs until the test ends.
func (s *Server) FillDisk(t testing.TB) {
	t.Helper()
	s.Host.Scratch(t, s.jobs, 4096, false)
	s.Host.Run(t, `chown alice: "$1" && head -c 4096 /dev/zero >"$1/.full"`, s.jobs)
}

// RefuseLoginJobs makes all later jobs on the login node fail.
func (s *Server) RefuseLoginJobs(t testing.TB) {
	t.Helper()
	check(t, s.Host.WriteFile(dir+"/no-login-jobs", nil, 0o644))
}

// request is a script that sends a request as alice.
const request = `curl -fsS --noproxy '*' --cacert "$1/user/ca.pem" -u "alice:$2" -H "Accept: $4" "$3"`

func (s *Server) base() string { return "https://" + s.Host.Addr + ":8443/rest/core/" }

func (s *Server) request(path, accept string) []string {
	return []string{dir, Password, s.base() + path, accept}
}

// Token returns a token for alice that the server has issued.
func (s *Server) Token(t testing.TB) string {
	t.Helper()
	return s.Host.Run(t, request, s.request("token?lifetime=3600", "*/*")...)
}

// ExpiredToken returns a token for alice that the server has issued, and that it now rejects.
func (s *Server) ExpiredToken(t testing.TB) string {
	t.Helper()
	token := s.Host.Run(t, request, s.request("token?lifetime=1", "*/*")...)
	const rejected = `test "$(curl -s --noproxy '*' --cacert "$1/user/ca.pem" -H "Authorization: Bearer $2" -o /dev/null -w '%{http_code}' "$3")" = 403`
	s.Host.Await(t, 2*time.Minute, rejected, dir, token, s.base()+"jobs")
	return token
}

// URL returns the site's URL for alice. Each option has the form NAME=FILE, where FILE is in s.Files.
func (s *Server) URL(options ...string) *url.URL {
	query := "ca=" + filepath.Join(s.Files, "ca.pem")
	for _, option := range options {
		name, file, _ := strings.Cut(option, "=")
		query += "&" + name + "=" + filepath.Join(s.Files, file)
	}
	return &url.URL{Scheme: "unicore", User: url.User("alice"), Host: s.Host.Addr + ":8443", RawQuery: query}
}

// Jobs returns the URLs of alice's jobs, and the names of the jobs' directories.
func (s *Server) Jobs(t testing.TB) []string {
	t.Helper()
	var list struct{ Jobs []string }
	check(t, json.Unmarshal([]byte(s.Host.Run(t, request, s.request("jobs", "application/json")...)), &list))

	// The files in a directory show why it has remained.
	const directories = `cd "$1" && for dir in $(ls); do echo "$dir/{$(ls -A "$dir" 2>/dev/null | paste -s -d ,)}"; done`
	return append(list.Jobs, strings.Fields(s.Host.Run(t, directories, s.jobs))...)
}
