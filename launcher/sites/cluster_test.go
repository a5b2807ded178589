package sites

import (
	"net/url"
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
)

func TestNativeClusterBecomesOptionOfURL(t *testing.T) {
	for _, tt := range []struct{ scheduler, flags, want string }{
		{"slurm", "--clusters=alpha", "cluster=alpha"},
		{"slurm", "--qos=long -M alpha", "cluster=alpha"},
		{"slurm", "--cluster-constraint=big", ""},
		{"sge", "-M me@example.org", ""},
	} {
		s := Site{URLs: []*url.URL{{Host: "head"}}, Native: []string{tt.flags}, Kind: gat.Kind{Queue: tt.scheduler}}
		s.addClusterToURLs()
		if got := s.URLs[0].RawQuery; got != tt.want {
			t.Errorf("%s with %s: the options are %q, want %q", tt.scheduler, tt.flags, got, tt.want)
		}
	}
}
