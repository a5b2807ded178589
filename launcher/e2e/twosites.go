package e2e

import (
	"fmt"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

// TwoSites starts the sites east and west with one host each, and returns a sites file with the given
// number of slots at each. Their firewalls admit only the user's logins, and all packets between the two
// sites are dropped.
func TwoSites(t testing.TB, slots int) (w *testbed.WAN, b *Bench, sites string) {
	t.Helper()
	w = testbed.WideArea(t, testbed.Place{Name: "east"}, testbed.Place{Name: "west"})
	b = NewBenchIn(t, w.Net)
	for i, s := range w.Sites {
		w.SetPath(s, w.Sites[1-i], testbed.Line{Loss: 1})
		sites += fmt.Sprintf("[site.%s]\nurl = %q\nslots = %d\n", s.Name, b.URL(s.Head), slots)
	}
	return w, b, sites
}

// WithoutSeccomp simulates an old kernel for the user of a host, so that workers join a job's network
// through namespaces.
func WithoutSeccomp(t testing.TB, h *testbed.Host) {
	t.Helper()
	old := testbed.Linux418(h.Name)
	OnHost(t, h, old.Setup+"\nusermod -s "+old.Shell+" "+h.User)
}
