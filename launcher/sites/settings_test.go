package sites

import (
	"bytes"
	"encoding/gob"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

var kindRules = Rules{
	Serves: func(string) bool { return true },
	IsHost: func(string) bool { return false },
	Kind: func(u *url.URL) gat.Kind {
		return map[string]gat.Kind{
			"local":     {Here: true},
			"slurm+ssh": {Queue: "slurm"},
			"gram":      {Queue: "gram", NoShell: true},
			"k8s":       {Queue: "k8s", NoShell: true, Containers: true},
			"ec2":       {MakesHosts: true},
		}[u.Scheme]
	},
}

const threeSites = `
[defaults]
account = "physics"
[site.here]
url = "local:"
[site.lab]
url = "ssh://me@lab.example.org"
[site.das]
url = ["slurm+ssh://das"]
queue = "short"
queue_timeout = "1h"
setup = ["from the file"]
`

// chooseWith calls Choose with a sites file that contains threeSites.
func chooseWith(t *testing.T, selected []string, settings ...string) ([]*Site, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "sites.toml")
	if err := os.WriteFile(path, []byte(threeSites), 0o600); err != nil {
		t.Fatal(err)
	}
	return Choose(kindRules, "", path, selected, settings...)
}

// The table of keys must agree with the parser: each example is valid, in both forms, at exactly the kinds
// of site that the table names.
func TestKeysMatchParser(t *testing.T) {
	t.Parallel()
	urls := map[Kinds]string{
		ForLocal:      "local:",
		ForHost:       "ssh://h",
		ForCluster:    "slurm+ssh://h",
		ForGrid:       "gram://h",
		ForKubernetes: "k8s://c/n",
		ForCloud:      "ec2://eu-west-1",
	}
	required := map[string][]string{
		"cache":    {"scratch=/s", "shared=/s"},
		"price":    {"type=t"},
		"endpoint": {"allow=192.0.2.1"},
	}
	for _, key := range Keys() {
		if key.Default == "" || !strings.HasSuffix(key.Doc, ".") {
			t.Errorf("%s is not documented", key.Name)
		}
		for kind, u := range urls {
			if key.Name == "url" {
				continue // its value decides the kind
			}
			settings := []string{key.Name + "=" + key.Example}
			if key.Name == "public" && kind == ForCloud {
				settings = []string{"public=true"}
			}
			if kind&(ForCluster|ForCloud) != 0 {
				settings = append(settings, required[key.Name]...)
			}
			_, err := Choose(kindRules, "", "", []string{u}, settings...)
			if want := key.For&kind != 0; (want && err != nil) || (!want && !errors.Is(err, ErrNotApplicable)) {
				t.Errorf("%s is for %s, but at %s the error is %v", key.Name, key.For, u, err)
			}
		}
		_, err := Parse("f", []byte("[site.a]\n"+key.ExampleTOML()), Rules{})
		if err != nil && strings.Contains(err.Error(), "f:2") {
			t.Errorf("%s: %v", key.ExampleTOML(), err)
		}
	}
}

func TestSettingValues(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]any{
		"account=123":                  "123",
		`queue="long"`:                 "long",
		"constraint=a=b":               "a=b",
		"cores=4":                      int64(4),
		"max_core_hours=1.5":           1.5,
		"spot=false":                   false,
		"queue_timeout=1h":             "1h",
		"hosts=n[1,3], me@x:22":        []any{"n[1,3]", "me@x:22"},
		"hosts=[::1],[::2]":            []any{"[::1]", "[::2]"},
		`setup=["a # b"]`:              []any{"a # b"},
		"public=true":                  true,
		"public=h:7420":                "h:7420",
		"url=ssh://a?x=1,2":            "ssh://a?x=1,2",
		"url=ssh://a?x=1,2,ssh://b":    []any{"ssh://a?x=1,2", "ssh://b"},
		"url=[ssh://[::1],local:]":     []any{"ssh://[::1]", "local:"},
		"type=[a,b]":                   []any{"a", "b"},
		`setup=["a, b", "c"]`:          []any{"a, b", "c"},
		"setup=[ -f a,b ]":             []any{"[ -f a,b ]"},
		"native=--mail-type=BEGIN,END": []any{"--mail-type=BEGIN,END"},
		"queue=\"a\"\naccount = \"b\"": "\"a\"\naccount = \"b\"",
	} {
		s, err := parseSetting(text)
		if err != nil || !cmp.Equal(s.value, want) {
			t.Errorf("%q: got %+v, %v; want %#v", text, s, err, want)
		}
	}
}

func TestSettingsApply(t *testing.T) {
	t.Parallel()
	list, err := chooseWith(t, []string{"here", "lab", "das", "ssh://127.0.0.1:22"},
		"das.cores=8", "cores=2", "queue=a", "queue=long", "use=all", "127.0.0.1.slots=1", "lab.example.org.disk=1GB",
		"das.setup=a", "das.setup=b", "queue_timeout=20s", "das.url=slurm+ssh://other")
	if err != nil {
		t.Fatal(err)
	}
	here := list[0]
	lab := list[1]
	das := list[2]
	typed := list[3]
	if here.Cores != 2 || here.UseAll || here.Queue != "" {
		t.Errorf("here: %+v", here)
	}
	if lab.Cores != 2 || !lab.UseAll || lab.Disk != 1e9 || lab.Slots != 0 {
		t.Errorf("lab: %+v", lab)
	}
	if das.Cores != 8 || das.Queue != "long" || das.Account != "physics" || das.QueueTimeout.Seconds() != 20 ||
		!slices.Equal(das.Setup, []string{"a", "b"}) || das.URLs[0].Host != "other" {
		t.Errorf("das: %+v", das)
	}
	if typed.Name != "127-0-0-1" || typed.Slots != 1 || !typed.UseAll {
		t.Errorf("typed: %+v", typed)
	}
}

// The built-in local site adapts its size to the job, unless the user sets the size.
func TestSettingsOfBuiltInSite(t *testing.T) {
	t.Parallel()
	for setting, adapts := range map[string]bool{"memory=1GB": true, "slots=4096": false, "cores=1": false} {
		list, err := Choose(kindRules, "", "", []string{"local:"}, setting)
		if err != nil || SharesCores(list) != adapts {
			t.Errorf("%s: got %+v, %v", setting, list, err)
		}
	}
}

func TestSettingErrors(t *testing.T) {
	t.Parallel()
	for _, setting := range []string{
		"qeueu=long", "nonsense=1", "queue", "queue=", "cores=many", "cores=0", "sandbox=yes", "use=some",
		"dsa.queue=long", "elsewhere.queue=long", "lab.queue=long", "spot=true", "url=ssh://x", "here.hub_cpu=10%",
	} {
		_, err := chooseWith(t, nil, setting)
		golden.Check(t, setting, err)
	}
}

func TestSetFlagQuotesValue(t *testing.T) {
	t.Parallel()
	got := SetFlag("das", "queue", "a;$(b)")
	if want := "--set 'das.queue=a;$(b)'"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// Whether a setting applies to a host that was given by name is known only after the login.
func TestDeferredSettings(t *testing.T) {
	t.Parallel()
	plain := &url.URL{Scheme: "ssh", Host: "a.org"}
	cluster := &url.URL{Scheme: "slurm+ssh", Host: "a.org"}
	alone, err := chooseWith(t, []string{"a.org"}, "queue=long", "cores=2")
	if err != nil {
		t.Fatal(err)
	}
	site, err := alone[0].detected(cluster)
	if err != nil || site.Queue != "long" || site.Cores != 2 || site.Name != "a" || site.MayHaveScheduler {
		t.Errorf("with a scheduler: got %+v, %v", site, err)
	}
	if _, err := alone[0].detected(plain); !errors.Is(err, ErrNotApplicable) {
		t.Errorf("without a scheduler: got %v", err)
	}
	two, err := chooseWith(t, []string{"das", "a.org"}, "queue=long")
	if err != nil {
		t.Fatal(err)
	}
	site, err = two[1].detected(plain)
	if err != nil || len(site.Skipped) != 1 {
		t.Errorf("beside a cluster: got %+v, %v", site, err)
	}
}

// A site that is added to a run is sent to its launcher, which then detects the scheduler.
func TestDeferredSettingsInOtherProcess(t *testing.T) {
	t.Parallel()
	chosen, err := chooseWith(t, []string{"a.org"}, "queue=long")
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	received := new(Site)
	if err := errors.Join(gob.NewEncoder(&b).Encode(chosen[0]), gob.NewDecoder(&b).Decode(received)); err != nil {
		t.Fatal(err)
	}

	site, err := received.WithRules(chosen[0].definition.reader.rules).detected(&url.URL{Scheme: "slurm+ssh", Host: "a.org"})
	if err != nil || site.Queue != "long" || site.Name != "a" {
		t.Errorf("got %+v, %v", site, err)
	}
}

func TestOverride(t *testing.T) {
	t.Parallel()
	got := Override([]string{"das.queue=a", "cores=1", "setup=x", "queue_timeout=1h"}, []string{"queue=b", "das.cores=2", "setup=y", "queue_timeout=2h"})
	want := []string{"cores=1", "queue=b", "das.cores=2", "setup=y", "queue_timeout=2h"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
