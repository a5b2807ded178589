package hosts_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// TestPublicHub runs a job at two sites. The head node of one site admits only logins, so its compute node
// cannot reach the hub there. That node joins at the public hub of the other site.
func TestPublicHub(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	head := farm.Bastion
	node := farm.Inner1
	other := farm.Plain
	e2e.OnHost(t, head, `echo 1 >/proc/sys/net/ipv4/ip_forward &&
nft add table ip door && nft 'add chain ip door in { type filter hook input priority 0; }' &&
nft 'add chain ip door out { type nat hook postrouting priority 100; }' &&
nft add rule ip door in ip daddr "$1" tcp dport != 22 ct state new counter drop && nft add rule ip door out ip saddr "$2" masquerade`, head.InnerAddr, node.Addr)
	e2e.OnHost(t, node, `ip route add default via "$1"`, head.InnerAddr)

	public := other.Addr + ":7420"
	lab := fmt.Sprintf("[site.lab]\nurl = %q\nslots = 1\npublic = %q\n", b.URL(other), public)
	// wantNote checks that the site's check has a note that contains want, and whether that is a warning.
	wantNote := func(want string, warning bool) {
		t.Helper()
		c := checkSites(b, lab, false)["lab"]
		mentions := func(note hint.Failure) bool { return strings.Contains(format.WithHints(note.Text, note.Hints), want) }
		if !c.Usable || !slices.ContainsFunc(c.Notes, mentions) || slices.ContainsFunc(c.Warnings, mentions) != warning {
			t.Errorf("the check has the notes %q and the warnings %q; want %q, as a warning: %v", c.Notes, c.Warnings, want, warning)
		}
	}
	wantNote(public, false)
	r, events := b.Run(workload.Job{App: b.Script("echo $ZORILLA_HOSTNAME"), Workers: 2}, fmt.Sprintf("[site.cluster]\nurl = %q\nhosts = [\"inner1\"]\nslots = 1\n", b.URL(head))+lab, nil)
	e2e.WantOK(t, r)
	if got := b.Stdout(r, 0) + b.Stdout(r, 1); !strings.Contains(got, node.Name) || !strings.Contains(got, other.Name) {
		t.Errorf("workers ran on %q, want %s and %s", got, node.Name, other.Name)
	}
	for _, e := range events {
		if w, ok := e.Data.(record.Warned); ok && w.Site != "" {
			t.Errorf("site %s: %s", w.Site, w.Text)
		}
	}
	if rules := e2e.OnHost(t, head, "nft list chain ip door in"); strings.Contains(rules, "packets 0 ") {
		t.Errorf("no pilot tried to connect to the cluster's own hub:\n%s", rules)
	}
	for _, h := range []*testbed.Host{head, node, other} {
		h.NoLeftovers(t)
	}

	e2e.OnHost(t, other, `nft add table ip wall && nft 'add chain ip wall in { type filter hook input priority 0; }' && nft add rule ip wall in tcp dport 7420 drop`)
	wantNote("nc -vz "+other.Addr+" 7420", true)
	e2e.OnHost(t, other, `nft flush chain ip wall in && nft add rule ip wall in tcp dport 7420 reject with icmp type host-prohibited`)
	wantNote("firewall-cmd --add-port=7420/tcp", true)
}
