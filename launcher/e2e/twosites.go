package e2e

import (
	"fmt"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

// TwoSites starts the sites east and west, one host each, and returns a sites file with so many slots at each.
// Their firewalls let in the user's logins only, and no packet gets from one to the other.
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

// WithoutSeccomp gives the user of a host an old kernel, so that workers get into a job's network by namespaces.
func WithoutSeccomp(t testing.TB, h *testbed.Host) {
	t.Helper()
	old := testbed.Linux418(h.Name)
	OnHost(t, h, old.Setup+"\nusermod -s "+old.Shell+" "+h.User)
}
