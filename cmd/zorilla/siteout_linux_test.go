package main

import (
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

// TestOutAtSite runs the scripts in testdata/siteout as [atCluster] does. They have these additional commands:
//
//	lab LINE    runs a shell command as the user on the SSH host
//	root LINE   runs a shell command as root on the head node
//
// The shell command in TRAFFIC prints the number of bytes that the launcher's machine has sent and received.
func TestOutAtSite(t *testing.T) {
	long.Require(t)
	t.Parallel()
	grid := testbed.Clusters(t, testbed.Spec{Name: "das", System: testbed.Slurm, Nodes: 1, Shared: "/shared"})
	on := func(h *testbed.Host, user string) func(*testscript.TestScript, bool, []string) {
		return func(ts *testscript.TestScript, _ bool, args []string) {
			out, err := h.ExecAs(remoteContext(ts), user, "sh", "-c", args[0])
			ts.Stdout().Write(out)
			ts.Check(err)
		}
	}

	p := gridParams(t, grid, "siteout")
	p.Cmds["lab"] = on(grid.Plain, grid.Plain.User)
	p.Cmds["root"] = on(grid.Clusters[0].Head, "root")
	traffic := `TRAFFIC=client awk '$1 != "lo:" && NR > 2 { n += $2 + $10 } END { printf "%.0f\n", n }' /proc/net/dev`
	runIn(t, grid.Net, p, gridSites(grid), []string{traffic})
}
