package sites_test

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// rules imitate the backends: they reject unknown schemes, port 0, and dialects with invalid patterns.
var rules = sites.Rules{
	URL: func(u *url.URL) error {
		switch {
		case !slices.Contains([]string{"local", "ssh", "slurm+ssh", "slurm+local", "sge+ssh", "lsf+ssh"}, u.Scheme):
			return fmt.Errorf("%q has the unknown scheme %q; known are local, ssh", u.Redacted(), u.Scheme)
		case u.Port() == "0":
			return errors.New("port 0: want 1 to 65535")
		}
		return nil
	},
	Kind: func(u *url.URL) gat.Kind {
		queue, _, ok := strings.Cut(u.Scheme, "+")
		if !ok {
			queue = ""
		}
		return gat.Kind{Here: strings.HasSuffix(u.Scheme, "local"), Queue: queue}
	},
	Dialect: func(d gat.CustomDialect) error {
		if _, err := regexp.Compile(d.Job); err != nil {
			return &gat.DialectError{Key: "job", Err: err}
		}
		if d.Name == "slurm" {
			return errors.New("the name is taken")
		}
		return nil
	},
	Site: func(s *sites.Site) error {
		if s.Shape == gat.Multi && s.URLs[0].Scheme == "sge+ssh" {
			return errors.New("no jobs of several nodes")
		}
		return nil
	},
}

func TestParseSites(t *testing.T) {
	got, err := sites.Parse("sites.toml", []byte(`
[defaults]
lease = "5m"
setup = "module load java"

[site.das]
url = ["ssh://me@fs0", "ssh://me@fs1:2222"]
hosts = ["node[09-11]", "r[1-2]n[1,3]", "me@x:22"]
slots = 4
cores = 8
memory = "16GB"
disk = "1.5TiB"
walltime = "1h30m"
after = "2m"
scratch = "/scratch/me/"
cache = "20GB"
hub = "none"
lease = "1d"
setup = ["a", """b
c"""]

[site.here]
url = "local:"
`), rules)
	if err != nil {
		t.Fatal(err)
	}
	parse := func(s string) *url.URL {
		u, err := url.Parse(s)
		if err != nil {
			t.Fatal(err)
		}
		return u
	}
	want := &sites.File{List: []*sites.Site{
		{
			Name:  "das",
			URLs:  []*url.URL{parse("ssh://me@fs0"), parse("ssh://me@fs1:2222")},
			Hosts: []string{"node09", "node10", "node11", "r1n1", "r1n3", "r2n1", "r2n3", "me@x:22"},
			Slots: 4, Cores: 8, Memory: 16e9, Disk: 3 << 39,
			Walltime: 90 * time.Minute, After: 2 * time.Minute, Lease: 24 * time.Hour,
			Scratch: "/scratch/me", Cache: sites.Cache{Bytes: 20e9}, NoHub: true,
			Setup: []string{"a", "b", "c"}, SetupAt: "sites.toml:19",
			File: "sites.toml", Line: 6,
		},
		{
			Name: "here", URLs: []*url.URL{parse("local:")}, Kind: gat.Kind{Here: true},
			Lease: 5 * time.Minute, Setup: []string{"module load java"}, SetupAt: "sites.toml:4",
			File: "sites.toml", Line: 22,
		},
	}}
	if d := cmp.Diff(want, got, cmp.Comparer(func(a, b *url.URL) bool { return a == b || (a != nil && b != nil && a.String() == b.String()) }), cmpopts.IgnoreFields(sites.Site{}, "Keys"), cmpopts.IgnoreUnexported(sites.Site{}, sites.File{})); d != "" {
		t.Errorf("sites (-want +got):\n%s", d)
	}
	request := got.List[0].Request()
	if n := request.Count(); n != 8 {
		t.Errorf("PilotCount = %d, want 8: one for each host", n)
	}
	if got.List[0].Kind.Here || !got.List[1].Kind.Here {
		t.Error("only the second site is this machine")
	}
}

func TestParseSitesErrors(t *testing.T) {
	const (
		ok      = "[site.a]\nurl = \"local:\"\n"
		queue   = "[site.a]\nurl = \"slurm+ssh://h\"\n"
		dialect = "[dialect.lsf]\nsubmit = \"bsub < {script}\"\nstatus = \"bjobs {ids}\"\ncancel = \"bkill {ids}\"\n" +
			"id = \"<([0-9]+)>\"\njob = \"(?P<id>.*)\"\nstates = {PEND = \"queued\"}\n"
	)
	for _, tt := range []struct{ name, file string }{
		{"not TOML", "[site.a\n"},
		{"binary", "\x7fELF\x02"},
		{"duplicate site", ok + "\n" + ok},
		{"duplicate key", ok + "slots = 1\nslots = 2\n"},
		{"unknown key", ok + "slts = 4\n"},
		{"swapped letters", ok + "mmeory = \"1GB\"\n"},
		{"key without a near match", ok + "wibble = 4\n"},
		{"unknown table", ok + "[sites.b]\n"},
		{"stray key", "url = \"local:\"\n" + ok},
		{"key of a cloud", ok + "idle = \"5m\"\n"},
		{"key of a queue", ok + "queue = \"short\"\n"},
		{"core hours elsewhere", "[site.a]\nurl = \"ssh://h\"\nmax_core_hours = 3\n"},
		{"shared elsewhere", "[site.a]\nurl = \"ssh://h\"\nshared = \"none\"\n"},
		{"gpus", ok + "gpus = 65\n"},
		{"name with space", "[site.\"a b\"]\nurl = \"local:\"\n"},
		{"name of a guest", "[site.guest-1]\nurl = \"local:\"\n"},
		{"upper case", "[site.DAS]\nurl = \"local:\"\n"},
		{"long name", "[site." + strings.Repeat("a", 33) + "]\nurl = \"local:\"\n"},
		{"site without name", "[site]\nurl = \"local:\"\n"},
		{"no url", "[site.a]\nslots = 1\n"},
		{"plural of url", ok + "urls = [\"local:\"]\n"},
		{"longer name of public", ok + "public_hub = true\n"},
		{"unknown scheme", "[site.a]\nurl = \"shh://me@h\"\n"},
		{"error from the backend", "[site.a]\nurl = [\n\"ssh://me@h\",\n\"ssh://me@h:0\"]\n"},
		{"no scheme", "[site.a]\nurl = \"me@h\"\n"},
		{"not a URL", "[site.a]\nurl = \"ssh://me:secret@h:x\"\n"},
		{"url not text", "[site.a]\nurl = 3\n"},
		{"list item", "[site.a]\nurl = [\"local:\",\n 7]\n"},
		{"no unit", ok + "memory = \"4\"\n"},
		{"size without quotes", ok + "memory = 4\n"},
		{"unknown unit", ok + "disk = \"4gigs\"\n"},
		{"tiny memory", ok + "memory = \"4kB\"\n"},
		{"time without unit", ok + "walltime = \"90\"\n"},
		{"bad time", ok + "walltime = \"1:30\"\n"},
		{"negative time", ok + "after = \"-2m\"\n"},
		{"short lease", ok + "lease = \"1s\"\n"},
		{"zero slots", ok + "slots = 0\n"},
		{"many slots", ok + "slots = 4097\n"},
		{"fraction", ok + "pilots = 1.5\n"},
		{"more slots than cores", ok + "slots = 4\ncores = 2\n"},
		{"sandbox in quotes", ok + "sandbox = \"yes\"\n"},
		{"hub", ok + "hub = \"maybe\"\n"},
		{"use", ok + "use = \"some\"\n"},
		{"use of a queue", queue + "use = \"all\"\n"},
		{"relative scratch", ok + "scratch = \"$TMPDIR\"\n"},
		{"root as scratch", ok + "scratch = \"//\"\n"},
		{"local with hosts", ok + "hosts = [\"x\"]\n"},
		{"open range", "[site.a]\nurl = \"ssh://h\"\nhosts = [\"n[1-4\"]\n"},
		{"backward range", "[site.a]\nurl = \"ssh://h\"\nhosts = [\"n[4-1]\"]\n"},
		{"giant range", "[site.a]\nurl = \"ssh://h\"\nhosts = [\"n[1-4000]\", \"m[1-999999999]\"]\n"},
		{"many ranges", "[site.a]\nurl = \"ssh://h\"\nhosts = [\"n[1-99]m[1-99]\"]\n"},
		{"same host", "[site.a]\nurl = \"ssh://h\"\nhosts = [\"n1\", \"n[1-2]\"]\n"},
		{"bad host", "[site.a]\nurl = \"ssh://h\"\nhosts = [\"-oProxyCommand=x\"]\n"},
		{"host port", "[site.a]\nurl = \"ssh://h\"\nhosts = [\"n:99999\"]\n"},
		{"fewer pilots than hosts", "[site.a]\nurl = \"ssh://h\"\npilots = 1\nhosts = [\"n[1-2]\"]\n"},
		{"local among others", "[site.a]\nurl = [\"ssh://h\", \"local:\"]\n"},
		{"url in defaults", "[defaults]\nurl = \"local:\"\n" + ok},
		{"defaults not a table", "defaults = 1\n" + ok},
		{"hosts of a queue", queue + "hosts = [\"n[1-3]\"]\n"},
		{"unsupported shape", "[site.a]\nurl = \"sge+ssh://h\"\nshape = \"multi\"\n"},
		{"two queueing systems", "[site.a]\nurl = [\"slurm+ssh://h\", \"sge+ssh://h\"]\n"},
		{"queue or not", "[site.a]\nurl = [\"slurm+ssh://h\", \"ssh://h\"]\n"},
		{"shape", queue + "shape = \"round\"\n"},
		{"shape not text", queue + "shape = 3\n"},
		{"empty queue", queue + "queue = \"\"\n"},
		{"flag as queue", queue + "queue = \"--hold\"\n"},
		{"two accounts", queue + "account = \"a b\"\n"},
		{"line in constraint", queue + "constraint = \"a\\nb\"\n"},
		{"line in native", queue + "native = [\"a\\nb\"]\n"},
		{"native number", queue + "native = [\"-p\",\n4]\n"},
		{"too many native flags", queue + "native = [" + strings.Repeat("\"--x\",", 65) + "]\n"},
		{"relative shared", queue + "shared = \"~/zorilla\"\n"},
		{"no core hours", queue + "max_core_hours = 0\n"},
		{"odd core hours", queue + "max_core_hours = nan\n"},
		{"core hours as text", queue + "max_core_hours = \"5h\"\n"},
		{"short queue timeout", queue + "queue_timeout = \"1s\"\n"},
		{"exclusive", queue + "exclusive = 1\n"},

		{"dialects not tables", "dialect = 1\n" + ok},
		{"dialect not a table", "[dialect]\nlsf = 1\n" + ok},
		{"dialect's name", "[dialect.\"l+f\"]\n" + ok},
		{"dialect with digit", "[dialect.9pm]\n" + ok},
		{"dialect's key", dialect + "cancle = \"x\"\n" + ok},
		{"incomplete dialect", "[dialect.lsf]\nsubmit = \"bsub\"\n" + ok},
		{"dialect's pattern", strings.Replace(dialect, "(?P<id>.*)", "(", 1) + ok},
		{"known dialect", strings.Replace(dialect, "lsf", "slurm", 1) + ok},
		{"dialect's states", strings.Replace(dialect, "{PEND = \"queued\"}", "\"PEND\"", 1) + ok},
		{"dialect's state", dialect + "[dialect.lsf.env]\nGAT_JOB = \"x\"\nGAT_CORES = 4\n" + ok},
		{"empty template", strings.Replace(dialect, "\"bkill {ids}\"", "\" \"", 1) + ok},
		{"directive of two lines", dialect + "directives = [\"a\\nb\"]\n" + ok},
		{"inline", "site.a = {url = \"local:\", slots = \"x\"}\n"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			parsed, err := sites.Parse("sites.toml", []byte(tt.file), rules)
			if err == nil {
				t.Fatalf("no error but %d sites from:\n%s", len(parsed.List), tt.file)
			}
			golden.Check(t, "", err)
			if strings.Contains(err.Error(), "secret") {
				t.Errorf("the error reveals a password: %v", err)
			}
			if _, ok := errors.AsType[*sites.FileError](err); !ok {
				t.Errorf("error %T is not a FileError", err)
			}
		})
	}
}

// Parse reports all errors at once, in line order.
func TestParseSitesReportsAll(t *testing.T) {
	_, err := sites.Parse("f", []byte("[site.b]\nslts = 1\nmemory = \"x\"\n[site.a]\nurl = \"local:\"\nsandbox = 1\n"), rules)
	golden.Check(t, "", err)
}

// Scheduler keys in [defaults] apply only to the sites that have a scheduler.
func TestParseSitesQueues(t *testing.T) {
	got, err := sites.Parse("sites.toml", []byte(`
[defaults]
account = "physics"
queue_timeout = "1h"
native = ["--qos=low"]
gpus = 2

[dialect.lsf]
submit = "bsub < {script}"
status = "bjobs -noheader -o 'jobid stat' {ids}"
cancel = "bkill {ids}"
id = 'Job <([0-9]+)>'
job = '^(?P<id>[0-9]+) (?P<state>[A-Z]+)'
states = {PEND = "queued", RUN = "running"}
array = true
directives = ["#BSUB -q {queue}"]
[dialect.lsf.env]
GAT_JOB = "$LSB_JOBID"

[site.big]
url = ["slurm+ssh://me@a", "slurm+ssh://me@b"]
pilots = 40
queue = "short,long"
constraint = "intel && gpu"
shape = "multi"
exclusive = true
native = ["-l a=b", "--comment='two words'"]
shared = "/home/me/"
queue_timeout = "20m"
max_core_hours = 12.5

[site.own]
url = "lsf+ssh://me@c"
shared = "none"
max_core_hours = 100

[site.lab]
url = "ssh://me@d"
`), rules)
	if err != nil {
		t.Fatal(err)
	}
	u := func(s string) *url.URL {
		u, err := url.Parse(s)
		if err != nil {
			t.Fatal(err)
		}
		return u
	}
	want := &sites.File{
		List: []*sites.Site{{
			Name: "big", URLs: []*url.URL{u("slurm+ssh://me@a"), u("slurm+ssh://me@b")}, Kind: gat.Kind{Queue: "slurm"}, Pilots: 40, GPUs: 2, Account: "physics",
			Queue: "short,long", Constraint: "intel && gpu", Shape: gat.Multi, Exclusive: true,
			Native: []string{"-l a=b", "--comment='two words'"}, Shared: "/home/me", QueueTimeout: 20 * time.Minute, MaxCoreHours: 12.5,
			File: "sites.toml", Line: 20,
		}, {
			Name: "own", URLs: []*url.URL{u("lsf+ssh://me@c")}, Kind: gat.Kind{Queue: "lsf"}, GPUs: 2, Account: "physics", Native: []string{"--qos=low"},
			Shared: "none", QueueTimeout: time.Hour, MaxCoreHours: 100, File: "sites.toml", Line: 32,
		}, {
			Name: "lab", URLs: []*url.URL{u("ssh://me@d")}, GPUs: 2, File: "sites.toml", Line: 37,
		}},
		Dialects: map[string]gat.CustomDialect{"lsf": {
			Name: "lsf", Submit: "bsub < {script}", Status: "bjobs -noheader -o 'jobid stat' {ids}", Cancel: "bkill {ids}",
			ID: "Job <([0-9]+)>", Job: "^(?P<id>[0-9]+) (?P<state>[A-Z]+)", States: map[string]string{"PEND": "queued", "RUN": "running"},
			Array: true, Directives: []string{"#BSUB -q {queue}"}, Env: map[string]string{"GAT_JOB": "$LSB_JOBID"},
		}},
	}
	if d := cmp.Diff(want, got, cmp.Comparer(func(a, b *url.URL) bool { return a == b || (a != nil && b != nil && a.String() == b.String()) }), cmpopts.IgnoreFields(sites.Site{}, "Keys"), cmpopts.IgnoreUnexported(sites.Site{}, sites.File{})); d != "" {
		t.Errorf("sites (-want +got):\n%s", d)
	}
	if got.List[1].Kind.Queue == "" || got.List[2].Kind.Queue != "" || sites.LocalSite().Kind.Queue != "" {
		t.Error("only the sites whose kind has a queue have a queueing system")
	}
}

func FuzzParseSites(f *testing.F) {
	f.Add([]byte("[site.a]\nurl = [\"ssh://me@h\"]\nhosts = [\"n[01-16]\"]\n[defaults]\nlease = \"1d\"\n"))
	f.Add([]byte("site.a = {url = \"local:\", setup = [\"x\", 1]}"))
	f.Add([]byte("[site.q]\nurl = \"slurm+ssh://h\"\nqueue = \"a\"\nshape = \"multi\"\nnative = [\"-l\", \"x\"]\nshared = \"none\"\nmax_core_hours = 1.5\nqueue_timeout = \"1h\"\n"))
	f.Add([]byte("[dialect.x]\nsubmit = \"s\"\nstatus = \"q\"\ncancel = \"c\"\nid = \"i\"\njob = \"j\"\nstates = {R = \"running\"}\n[site.q]\nurl = \"x+ssh://h\"\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		parsed, err := sites.Parse("f", data, sites.Rules{Kind: rules.Kind})
		if err != nil {
			return
		}
		for _, s := range parsed.List {
			if (s.Kind.Queue == "" && (s.Queue+s.Shared != "" || len(s.Native) > 0)) || s.MaxCoreHours < 0 || s.QueueTimeout < 0 {
				t.Errorf("a site without a scheduler has scheduler settings: %+v", s)
			}
			if len(s.URLs) == 0 || len(s.Hosts) > sites.MaxHosts || s.Lease < 0 || s.Memory < 0 {
				t.Errorf("invalid site accepted: %+v", s)
			}
		}
	})
}

func TestReadSites(t *testing.T) {
	dir := t.TempDir()
	big := filepath.Join(dir, "big.toml")
	if err := os.WriteFile(big, make([]byte, sites.MaxSitesFile+1), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, path := range map[string]string{"missing": filepath.Join(dir, "none.toml"), "directory": dir, "too large": big} {
		_, err := sites.Read(path, sites.Rules{})
		golden.Check(t, name, err)
	}
}

// The key hosts accepts every form of address that url accepts.
func TestHostForms(t *testing.T) {
	for in, want := range map[string]string{
		"n1": "n1", "me@n1": "me@n1", "n1:2222": "n1:2222", "me@n1:2222": "me@n1:2222", "10.0.0.7": "10.0.0.7",
		"2001:db8::7": "[2001:db8::7]", "me@::1": "me@[::1]", "[2001:db8::7]": "[2001:db8::7]", "me@[2001:db8::7]:22": "me@[2001:db8::7]:22",
		"ssh://me@n1:22/": "me@n1:22", "ssh://n[1-1]": "n1", "me@corp.org@n1": "me@corp.org@n1", "ssh://me%40corp.org@n1": "me@corp.org@n1",
		"@n1": "", "n1:": "", "n1:ssh": "", "[n1:2]": "", "[::1": "", "a:b:c": "", "a b": "", "-o@n1:1 x": "", "https://n1": "", "": "",
	} {
		got, err := sites.Parse("sites.toml", []byte(fmt.Sprintf("[site.a]\nurl = \"ssh://h\"\nhosts = [%q]\n", in)), rules)
		switch {
		case want == "" && err == nil:
			t.Errorf("%q was accepted as %q", in, got.List[0].Hosts)
		case want != "" && err != nil:
			t.Errorf("%q: %v", in, err)
		case want != "" && got.List[0].Hosts[0] != want:
			t.Errorf("%q is %q, want %q", in, got.List[0].Hosts[0], want)
		}
	}
}

func TestSelectSites(t *testing.T) {
	list := []*sites.Site{{Name: "a"}, {Name: "bee"}, {Name: "c"}}
	got, err := sites.Select(list, []string{"c", "a"})
	if err != nil || len(got) != 2 || got[0].Name != "a" || got[1].Name != "c" {
		t.Errorf("selected %v, %v", got, err)
	}
	_, err = sites.Select(list, []string{"bea"})
	golden.Check(t, "", err)
}

func TestByteOrderMark(t *testing.T) {
	const text = "[site.here]\nurl = \"local:\"\n"
	want, err := sites.Parse("sites.toml", []byte(text), sites.Rules{})
	if err != nil {
		t.Fatal(err)
	}
	wide := strings.Join(strings.Split(text, ""), "\x00")
	for _, data := range []string{"\uFEFF" + text, "\xff\xfe" + wide + "\x00", "\xfe\xff\x00" + wide} {
		got, err := sites.Parse("sites.toml", []byte(data), sites.Rules{})
		if err != nil || !reflect.DeepEqual(got.List, want.List) {
			t.Errorf("Parse(%q) = %+v, %v; want %+v", data, got, err, want)
		}
	}
}
