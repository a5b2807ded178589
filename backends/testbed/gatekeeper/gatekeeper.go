// Package gatekeeper runs a real Globus GRAM5 gatekeeper on a testbed host, with its own certificate
// authority.
//
// The service jobmanager-fork runs jobs on the host itself. On the head node of a cluster,
// jobmanager-slurm or jobmanager-sge submits them to the scheduler.
package gatekeeper

import (
	_ "embed"
	"io/fs"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

// User is the common name that the gatekeeper maps to the account alice.
const User = "Alice Grid"

//go:embed start.sh
var startScript string

// Grid is like [testbed.Clusters], but also requires the packages that [Start] needs.
func Grid(t testing.TB, specs ...testbed.Spec) *testbed.Grid {
	t.Helper()
	Require(t, specs...)
	return testbed.Clusters(t, specs...)
}

// Require is like [testbed.Require], but also requires the packages that [Start] needs on the given
// clusters.
func Require(t testing.TB, specs ...testbed.Spec) {
	t.Helper()
	packages := []string{"globus-gatekeeper", "globus-gram-job-manager", "globus-gram-job-manager-fork-setup-poll",
		"globus-gram-client-tools"}
	for _, s := range specs {
		switch s.System {
		case testbed.Slurm:
			packages = append(packages, "globus-gram-job-manager-slurm")
		case testbed.SGE:
			packages = append(packages, "mailutils", "gridengine-client", "globus-gram-job-manager-sge-setup-poll")
		}
	}
	testbed.Require(t, packages...)
}

// Start starts a gatekeeper on port 2119 of a host. The gatekeeper runs until the host stops.
func Start(t testing.TB, h *testbed.Host, ca *CA) {
	t.Helper()
	ca.InstallHost(t, h, ca.Issue(t, "host/"+h.Name))
	check(t, h.WriteFile(securityDir+"grid-mapfile", []byte(`"/O=Testbed/CN=`+User+"\" alice\n"), 0o644))
	_, err := h.Exec(t.Context(), "sh", "-c", startScript)
	check(t, err)
}

const securityDir = "/etc/grid-security/"

// InstallHost writes the authority's files, and a host's certificate and key, to /etc/grid-security on h.
func (ca *CA) InstallHost(t testing.TB, h *testbed.Host, host Identity) {
	t.Helper()
	_, err := h.Exec(t.Context(), "mkdir", "-p", securityDir+"certificates")
	check(t, err)
	files := ca.files()
	files["hostcert.pem"] = host.CertPEM()
	files["hostkey.pem"] = host.KeyPEM()
	for name, data := range files {
		mode := fs.FileMode(0o644)
		if name == "hostkey.pem" {
			mode = 0o600
		}
		check(t, h.WriteFile(securityDir+name, data, mode))
	}
}

// Jobs lists the state files and directories that job managers have created for jobs.
func Jobs(t testing.TB, h *testbed.Host) []string {
	t.Helper()
	// Errors of find are ignored: files may be deleted during the search, and the job directory does not
	// exist at first.
	out, err := h.Exec(t.Context(), "sh", "-c", `find /var/lib/globus/gram_job_state /home/alice/.globus/job -regex '.*[/.][0-9]+\.[0-9]+' -prune; true`)
	check(t, err)
	return strings.Fields(string(out))
}
