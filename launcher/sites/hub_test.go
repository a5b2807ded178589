package sites_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// TestHubLimits checks valid and invalid limits on a hub's CPU and bandwidth.
func TestHubLimits(t *testing.T) {
	t.Parallel()
	const ssh = "[site.a]\nurl = \"ssh://h\"\n"
	for _, c := range []struct {
		file      string
		cpu       int
		bandwidth int64
		invalid   bool
	}{
		{ssh + "hub_cpu = \"10%\"\nhub_bandwidth = \"10MB/s\"\n", 100, 10e6, false},
		{ssh + "hub_cpu = \"7.5 %\"\nhub_bandwidth = \"1GiB/s\"\nhub = \"auto\"\n", 75, 1 << 30, false},
		{"[defaults]\nhub_cpu = \"250%\"\n" + ssh, 2500, 0, false},
		{"[defaults]\nhub_cpu = \"250%\"\n" + ssh + "hub = \"none\"\n", 0, 0, false},
		{"[defaults]\nhub_cpu = \"250%\"\n[site.a]\nurl = \"local:\"\n", 0, 0, false},
		{"[defaults]\nhub = \"none\"\n" + ssh + "hub = \"auto\"\nhub_cpu = \"5%\"\n", 50, 0, false},

		{ssh + "hub_cpu = \"10\"\n", 0, 0, true},
		{ssh + "hub_cpu = 10\n", 0, 0, true},
		{ssh + "hub_cpu = \"4%\"\n", 0, 0, true},
		{ssh + "hub_cpu = \"0%\"\n", 0, 0, true},
		{ssh + "hub_cpu = \"-5%\"\n", 0, 0, true},
		{ssh + "hub_cpu = \"1000000%\"\n", 0, 0, true},
		{ssh + "hub_bandwidth = \"10MB\"\n", 0, 0, true},
		{ssh + "hub_bandwidth = \"0MB/s\"\n", 0, 0, true},
		{ssh + "hub_bandwidth = \"100Mbit/s\"\n", 0, 0, true},
		{ssh + "hub_bandwidth = \"5000GB/s\"\n", 0, 0, true},
		{ssh + "hub_bandwidth = 10\n", 0, 0, true},
		{ssh + "hub = \"none\"\nhub_cpu = \"10%\"\n", 0, 0, true},
		{"[defaults]\nhub = \"none\"\n" + ssh + "hub_bandwidth = \"1MB/s\"\n", 0, 0, true},
		{"[defaults]\nhub = \"none\"\nhub_cpu = \"10%\"\n" + ssh, 0, 0, true},
		{"[site.a]\nurl = \"local:\"\nhub_cpu = \"10%\"\n", 0, 0, true},
	} {
		got, err := sites.Parse("sites.toml", []byte(c.file), sites.Rules{Kind: rules.Kind})
		switch {
		case c.invalid:
			golden.Check(t, c.file, err)
		case err != nil:
			t.Errorf("%s: %v", c.file, err)
		case got.List[0].HubCPU != c.cpu || got.List[0].HubBandwidth != c.bandwidth:
			t.Errorf("%s: %d thousandths of a core and %d bytes per second, want %d and %d", c.file, got.List[0].HubCPU, got.List[0].HubBandwidth, c.cpu, c.bandwidth)
		}
	}
}

// TestPublic checks valid and invalid public addresses of a hub.
func TestPublic(t *testing.T) {
	t.Parallel()
	const ssh = "[site.a]\nurl = \"ssh://h\"\n"
	for file, invalid := range map[string]bool{
		ssh + "public = \"h.example.org:7420\"\n":                  false,
		ssh + "public = \"[2001:db8::7]:7420\"\n":                  false,
		ssh + "public = \"h.example.org\"\n":                       true,
		ssh + "public = \"h:0\"\n":                                 true,
		ssh + "public = \"h:70000\"\n":                             true,
		ssh + "public = \"h:443\"\n":                               true,
		ssh + "public = \":7420\"\n":                               true,
		ssh + "public = \"0.0.0.0:7420\"\n":                        true,
		ssh + "public = \"a b:7420\"\n":                            true,
		ssh + "public = true\n":                                    true,
		ssh + "public = 7420\n":                                    true,
		ssh + "hub = \"none\"\npublic = \"h:7420\"\n":              true,
		"[site.a]\nurl = \"local:\"\npublic = \"h:7420\"\n":        true,
		"[defaults]\npublic = \"h:7420\"\n" + ssh:                  true,
		ssh + "public = \"h:7420\"\n[site.b]\nurl = \"ssh://b\"\n": false,
	} {
		got, err := sites.Parse("sites.toml", []byte(file), sites.Rules{Kind: rules.Kind})
		switch {
		case invalid:
			golden.Check(t, file, err)
		case err != nil:
			t.Errorf("%s: %v", file, err)
		case !strings.HasSuffix(got.List[0].Public, ":7420"):
			t.Errorf("%s: public at %q", file, got.List[0].Public)
		}
	}
}

// A site without a shell refuses keys that need a head node, and ignores them in [defaults].
func TestNoShell(t *testing.T) {
	t.Parallel()
	rules := sites.Rules{Kind: func(*url.URL) gat.Kind { return gat.Kind{Queue: "grid", NoShell: true} }}
	const site = "[site.a]\nurl = \"grid://h\"\nqueue = \"long\"\n"
	for _, line := range []string{`hub = "none"`, `cache = "5GB"`, `shared = "/data"`, `public = "h:7420"`} {
		_, err := sites.Parse("sites.toml", []byte(site+line), rules)
		golden.Check(t, line, err)
	}
	got, err := sites.Parse("sites.toml", []byte("[defaults]\nhub = \"none\"\nshared = \"/data\"\n"+site), rules)
	if err != nil || got.List[0].NoHub || got.List[0].Shared != "" {
		t.Errorf("with defaults: %+v, %v", got, err)
	}
}
