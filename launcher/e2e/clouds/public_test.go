package clouds_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/ec2test"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

// A pilot that GRAM starts downloads its executable from the public hub on an instance, and joins there.
// When that instance dies, the run starts another instance and another pilot.
func TestPublicHub(t *testing.T) {
	long.Require(t)
	t.Parallel()
	grid := gatekeeper.Grid(t, testbed.Spec{Name: "aster", System: testbed.Slurm, Nodes: 1})
	u := userIn(t, grid, ec2test.Faults{})
	head := grid.Clusters[0].Head
	ca := gatekeeper.NewCA(t, "testbed")
	gatekeeper.Start(t, head, ca)
	ca.Install(t, u.home(), ca.Issue(t, gatekeeper.User))
	// The node can reach only hubs, so its pilot gets no direct link.
	node := grid.Clusters[0].Nodes[0]
	_, natErr := head.Exec(t.Context(), "sh", "-c", `echo 1 >/proc/sys/net/ipv4/ip_forward && nft add table ip nat &&
nft 'add chain ip nat out { type nat hook postrouting priority 100; }' && nft add rule ip nat out tcp dport 7420 masquerade`)
	if _, err := node.Exec(t.Context(), "ip", "route", "add", "default", "via", head.InnerAddr); err != nil || natErr != nil {
		t.Fatal(err, natErr)
	}
	u.resolve(head)
	u.sites("public = true\nafter = \"1h\"\nslots = 1\n[site.grid]\nurl = \"gram://aster/jobmanager-slurm\"\nslots = 1\npilots = 1")
	u.start("run true").end(3, "--max-cost", "site grid")

	run := u.start("run --max-cost 1 -n 2", gated)
	run.await(2, "working\n")
	if rules := fmt.Sprint(u.cloud.Calls("AuthorizeSecurityGroupIngress")); strings.Count(rules, "[0.0.0.0/0]") != 1 || strings.Count(rules, "Port:[7420]") != 2 {
		t.Errorf("want one port open to everybody: %s", rules)
	}
	if err := u.running(1)[0].Host.WriteFile("/run/powered-off", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	run.await(4, "working\n")
	u.open(node)
	run.end(0, ":7420.*:7420") // the addresses of both public hubs
	u.clean(2)
}
