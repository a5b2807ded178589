package sites_test

import (
	"net/url"
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

func TestCache(t *testing.T) {
	t.Parallel()
	rules := sites.Rules{Kind: func(*url.URL) gat.Kind { return gat.Kind{Queue: "slurm"} }}
	parse := func(defaults, own string) (*sites.File, error) {
		return sites.Parse("sites.toml", []byte("[defaults]\n"+defaults+"\n[site.a]\nurl = 'slurm+ssh://h'\n"+own), rules)
	}

	for _, c := range []struct {
		defaults, own string
		want          sites.Cache
	}{
		{"", "", sites.Cache{}},
		{"", "cache = '5GB'", sites.Cache{Bytes: 5e9}},
		{"", "cache = '/scratch/me/'", sites.Cache{Dir: "/scratch/me", Bytes: 20e9}},
		{"", "cache = '/scratch/me:5GB'", sites.Cache{Dir: "/scratch/me", Bytes: 5e9}},
		{"cache = '5GB'", "cache = 'none'", sites.Cache{}},
	} {
		f, err := parse(c.defaults, c.own)
		if err != nil {
			t.Errorf("%q after the defaults %q: %v", c.own, c.defaults, err)
		} else if got := f.List[0].Cache; got != c.want {
			t.Errorf("%q after the defaults %q: got %+v, want %+v", c.own, c.defaults, got, c.want)
		}
	}

	for _, value := range []string{"true", "'~/cache'", "'1kB'", "'/'", "'/scratch:much'"} {
		_, err := parse("", "cache = "+value)
		golden.Check(t, value, err)
	}
}
