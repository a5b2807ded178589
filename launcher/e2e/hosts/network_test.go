package hosts_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// Two workers behind firewalls connect to each other. One joins the job's network through seccomp, the
// other through namespaces. The run fails when a host supports neither method.
func TestJobNetwork(t *testing.T) {
	t.Parallel()
	w, b, sites := e2e.TwoSites(t, 1)
	west := w.Sites[1].Head
	e2e.WithoutSeccomp(t, west)
	r, events := b.Run(workload.Job{Workers: 2, App: b.Script(`exec perl -MIO::Socket::INET -e '
$l = IO::Socket::INET->new(LocalPort => 80, Listen => 1) or die $!;
select undef, undef, undef, 0.05 until $c = IO::Socket::INET->new("worker-" . (1 - $ENV{ZORILLA_RANK}) . ":80");
print $c qx(uname -n);
$in = $l->accept;
print $in->peerhost, " ", scalar <$in>'`)}, sites, nil)
	e2e.WantOK(t, r)
	if got, want := b.Stdout(r, 0)+b.Stdout(r, 1), "198.18.0.2 worker-1\n198.18.0.1 worker-0\n"; got != want {
		t.Errorf("the workers received %q, want %q", got, want)
	}
	if !slices.ContainsFunc(events, func(e record.Event) bool {
		n, _ := e.Data.(record.Noted)
		return strings.Contains(format.WithHints(n.Text, n.Hints), "worker-0") && strings.Contains(format.WithHints(n.Text, n.Hints), "worker-1")
	}) {
		t.Error("no note gives the workers' host names")
	}

	e2e.OnHost(t, west, "rm /usr/bin/nsenter")
	r, _ = b.Run(workload.Job{Workers: 2, App: b.Script("true")}, sites, nil)
	e2e.WantError(t, r.Err, "site west", "Linux 5.9", "nsenter", "--network host")
	w.NoLeftovers(t)
}
