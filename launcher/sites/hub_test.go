package sites_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// TestHubBounds reads what a hub may take, and all that can be wrong with it.
func TestHubBounds(t *testing.T) {
	t.Parallel()
	const ssh = "[site.a]\nurl = \"ssh://h\"\n"
	for _, c := range []struct {
		file      string
		cpu       int
		bandwidth int64
		wrong     string // "" when nothing is
	}{
		{ssh + "hub_cpu = \"10%\"\nhub_bandwidth = \"10MB/s\"\n", 100, 10e6, ""},
		{ssh + "hub_cpu = \"2.5 %\"\nhub_bandwidth = \"1GiB/s\"\nhub = \"auto\"\n", 25, 1 << 30, ""},
		{"[defaults]\nhub_cpu = \"250%\"\n" + ssh, 2500, 0, ""},
		{"[defaults]\nhub_cpu = \"250%\"\n" + ssh + "hub = \"none\"\n", 0, 0, ""},
		{"[defaults]\nhub_cpu = \"250%\"\n[site.a]\nurl = \"local:\"\n", 0, 0, ""},
		{"[defaults]\nhub = \"none\"\n" + ssh + "hub = \"auto\"\nhub_cpu = \"5%\"\n", 50, 0, ""},

		{ssh + "hub_cpu = \"10\"\n", 0, 0, `"200%"`},
		{ssh + "hub_cpu = 10\n", 0, 0, `hub_cpu: is a number, want text in quotes; write hub_cpu = "10%"`},
		{ssh + "hub_cpu = \"0%\"\n", 0, 0, " 1%"},
		{ssh + "hub_cpu = \"-5%\"\n", 0, 0, `"-5%"`},
		{ssh + "hub_cpu = \"1000000%\"\n", 0, 0, "1024"},
		{ssh + "hub_bandwidth = \"10MB\"\n", 0, 0, `"10MB/s"`},
		{ssh + "hub_bandwidth = \"0MB/s\"\n", 0, 0, "64 KiB/s"},
		{ssh + "hub_bandwidth = \"100Mbit/s\"\n", 0, 0, `"Mbit/s"`},
		{ssh + "hub_bandwidth = \"5000GB/s\"\n", 0, 0, `1000 GB/s`},
		{ssh + "hub_bandwidth = 10\n", 0, 0, `hub_bandwidth: is a number, want text in quotes; write hub_bandwidth = "10MB/s"`},
		{ssh + "hub = \"none\"\nhub_cpu = \"10%\"\n", 0, 0, `sites.toml:4: site "a": "hub_cpu" is about a hub, and hub = "none" says that there is none; keep one of them`},
		{"[defaults]\nhub = \"none\"\n" + ssh + "hub_bandwidth = \"1MB/s\"\n", 0, 0, `sites.toml:5: site "a": "hub_bandwidth" is about a hub, and [defaults] say hub = "none"; write hub = "auto" here`},
		{"[defaults]\nhub = \"none\"\nhub_cpu = \"10%\"\n" + ssh, 0, 0, `sites.toml:3: "hub_cpu" is about a hub, and hub = "none" says that there is none`},
		{"[site.a]\nurl = \"local:\"\nhub_cpu = \"10%\"\n", 0, 0, `sites.toml:3: site "a": "hub_cpu" is about a hub, and a "local:" site has none`},
	} {
		got, err := sites.Parse("sites.toml", []byte(c.file), sites.Rules{Kind: rules.Kind})
		switch {
		case c.wrong != "":
			if err == nil || !strings.Contains(err.Error(), c.wrong) {
				t.Errorf("%s: the error is %v, want %q", c.file, err, c.wrong)
			}
		case err != nil:
			t.Errorf("%s: %v", c.file, err)
		case got.List[0].HubCPU != c.cpu || got.List[0].HubBandwidth != c.bandwidth:
			t.Errorf("%s: %d thousandths of a core and %d bytes per second, want %d and %d", c.file, got.List[0].HubCPU, got.List[0].HubBandwidth, c.cpu, c.bandwidth)
		}
	}
}

// TestPublic reads where a hub is public, and what cannot be such an address.
func TestPublic(t *testing.T) {
	t.Parallel()
	const ssh = "[site.a]\nurl = \"ssh://h\"\n"
	for file, want := range map[string]string{
		ssh + "public = \"h.example.org:7420\"\n":                  "",
		ssh + "public = \"[2001:db8::7]:7420\"\n":                  "",
		ssh + "public = \"h.example.org\"\n":                       `sites.toml:3: site "a": public: "h.example.org": want the host's name, or its address, and a port; write public = "head.example.org:7420"`,
		ssh + "public = \"h:0\"\n":                                 "want the host's name",
		ssh + "public = \"h:70000\"\n":                             "want the host's name",
		ssh + "public = \"h:443\"\n":                               "only root can listen on port 443",
		ssh + "public = \":7420\"\n":                               `"" is not a host that others can call`,
		ssh + "public = \"0.0.0.0:7420\"\n":                        "is not a host that others can call",
		ssh + "public = \"a b:7420\"\n":                            "is not a host that others can call",
		ssh + "public = 7420\n":                                    "is a number, want text in quotes",
		ssh + "hub = \"none\"\npublic = \"h:7420\"\n":              `"public" is about a hub, and hub = "none" says that there is none`,
		"[site.a]\nurl = \"local:\"\npublic = \"h:7420\"\n":        `"public" is about a hub, and a "local:" site has none`,
		"[defaults]\npublic = \"h:7420\"\n" + ssh:                  `"public" belongs to a site`,
		ssh + "public = \"h:7420\"\n[site.b]\nurl = \"ssh://b\"\n": "",
	} {
		got, err := sites.Parse("sites.toml", []byte(file), sites.Rules{Kind: rules.Kind})
		switch {
		case want != "":
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: the error is %v, want %q", file, err, want)
			}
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
	for _, line := range []string{`hub = "none"`, `keep = true`, `shared = "/data"`, `public = "h:7420"`} {
		if _, err := sites.Parse("sites.toml", []byte(site+line), rules); err == nil || !strings.Contains(err.Error(), "needs a head node") {
			t.Errorf("%s: error %v, want that it needs a head node", line, err)
		}
	}
	got, err := sites.Parse("sites.toml", []byte("[defaults]\nhub = \"none\"\nshared = \"/data\"\n"+site), rules)
	if err != nil || got.List[0].NoHub || got.List[0].Shared != "" {
		t.Errorf("with defaults: %+v, %v", got, err)
	}
}
