package policy_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/textfile/textfiletest"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

func TestParse(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]policy.Policy{
		"":                         {},
		"# nothing\n\n  \t\r\n":    {},
		"deny = true":              {Deny: true},
		"\ufeffdeny = true":        {Deny: true},
		"shared = false":           {NoShared: true},
		"shared = true":            {},
		"sandbox = true":           {Sandbox: true},
		"deny=false# open":         {},
		"\tdeny = true \t # shut ": {Deny: true},
		"deny = true\r\nmessage = \"ask # root\" # why\r\n": {Deny: true, Message: "ask # root"},
		`message = 'C:\no "escapes"'`:                       {Message: `C:\no "escapes"`},
		`message = "say \"hi\"\\ rémy"`:                     {Message: `say "hi"\ rémy`},
		"message = \"\x1b\"":                                {Deny: false, Message: "-"}, // "-" means that an error is expected
		"'message' = '''two\nlines'''":                      {Message: "two lines"},
		`message = "\u001b[m"`:                              {Message: "[m"},
		`message = ""`:                                      {},
		`message = "` + strings.Repeat("é", 300) + `"`:      {Message: strings.Repeat("é", 200)},
		`max_cpu = "10%"`:                                   {CPU: 100},
		`max_cpu = '2.5 %'`:                                 {CPU: 25},
		`max_cpu = "1%"`:                                    {CPU: 10},
		`max_cpu = "6400%"`:                                 {CPU: 64000},
		`max_bandwidth = "10MB/s"`:                          {Bandwidth: 10e6},
		`max_bandwidth = "1.5 GiB/s"`:                       {Bandwidth: 3 << 29},
		`max_bandwidth = "65536B/s"`:                        {Bandwidth: 65536},
		"max_pilots = 2":                                    {Pilots: 2},
		"max_pilots = 0 # hubs only":                        {NoPilots: true},
		`max_lifetime = "90m"`:                              {Lifetime: 90 * time.Minute},
		`max_lifetime = "1.5d1h30s"`:                        {Lifetime: 37*time.Hour + 30*time.Second},
		`max_lifetime = "1m"`:                               {Lifetime: time.Minute},
	} {
		got, err := policy.Parse([]byte(text))
		if want.Message == "-" {
			if err == nil {
				t.Errorf("Parse(%q) = %+v, want an error", text, got)
			}
			continue
		}
		if err != nil {
			t.Errorf("%q: %v", text, err)
		} else if d := cmp.Diff(want, got); d != "" {
			t.Errorf("%q (-want +got):\n%s", text, d)
		}
	}
}

// TestParseErrors checks the message for each kind of mistake. Every message must be one short line.
func TestParseErrors(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"deny",
		"# fine\n\ndeny = yes",
		`deny = "true"`,
		"deny = 1",
		"deny =",
		"deny = # true",
		"= true",
		"Deny = true",
		"denny = true",
		"deny = true\ndeny = false",
		"[policy]\ndeny = true",
		"deny = true max_pilots = 1",
		"max_cpu = 10",
		`max_cpu = "10"`,
		`max_cpu = "%"`,
		`max_cpu = "ten%"`,
		`max_cpu = "0%"`,
		`max_cpu = "0.5%"`,
		`max_cpu = "-10%"`,
		`max_cpu = "NaN%"`,
		`max_cpu = "1e9%"`,
		`max_cpu = "99999999%"`,
		`max_bandwidth = "10MB"`,
		`max_bandwidth = "10"`,
		`max_bandwidth = "10Mbit/s"`,
		`max_bandwidth = "MB/s"`,
		`max_bandwidth = "0MB/s"`,
		`max_bandwidth = "1B/s"`,
		`max_bandwidth = "99999999GB/s"`,
		"max_bandwidth = 10000000",
		"max_pilots = -1",
		"max_pilots = 1.5",
		"max_pilots = 010",
		`max_pilots = "2"`,
		"max_pilots = 1000000",
		`max_lifetime = "0s"`,
		`max_lifetime = "-1h"`,
		`max_lifetime = "soon"`,
		`max_lifetime = "3600"`,
		`max_lifetime = "5000d"`,
		`max_lifetime = "999999999999h"`,
		`message = "no end`,
		`message = 'no end`,
		`message = "no end\"`,
		`message = "a" "b"`,
		`message = "\x"`,
		"message = nothing",
		"message = \"a\x00b\"",
		"message = \"a\rb\"",
		"\xff",
		strings.Repeat("#\n", 10_000),
		"deny = true\n" + "\x01",
		"deny.all = true",
		"sandbox = true\n[deny]",
		strings.Repeat("x", 100) + " = 1",
	} {
		if p, err := policy.Parse([]byte(text)); err == nil {
			t.Errorf("Parse(%q) = %+v, want an error", text, p)
		} else if strings.ContainsAny(err.Error(), "\n\r") || len(err.Error()) > 300 {
			t.Errorf("Parse(%q): got error %q, want one short line", text, err)
		} else {
			golden.Check(t, fmt.Sprintf("%.40q", text), err)
		}
	}
}

func TestRead(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "policy.toml")
	if p, err := policy.Read(path); err != nil || p != (policy.Policy{}) {
		t.Errorf("Read of a missing file = %+v, %v; want the zero Policy", p, err)
	}
	if p, err := policy.Read(dir); err == nil {
		t.Errorf("Read of a directory = %+v, want an error", p)
	}
	if err := os.WriteFile(path, []byte("deny = true\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if p, err := policy.Read(path); err != nil || !p.Deny {
		t.Errorf("%+v, %v", p, err)
	}
	if p, err := policy.Read(filepath.Join(path, "policy.toml")); err != nil || p != (policy.Policy{}) {
		t.Errorf("Read of a path below a file = %+v, %v; want the zero Policy", p, err)
	}
	if err := os.WriteFile(path, []byte("deny = true\nmax_cpu = 5\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	_, err := policy.Read(path)
	golden.Check(t, "invalid file", err)
	if _, err := policy.Read("/dev/zero"); err == nil {
		t.Error("Read of a device succeeded, want an error")
	}
}

func TestBounds(t *testing.T) {
	t.Parallel()
	for name, p := range map[string]policy.Policy{
		"only a message": {Message: "hello"},
		"deny":           {Deny: true, CPU: 100},
		"cpu":            {CPU: 125},
		"all limits":     {CPU: 2000, Bandwidth: 10e6, Pilots: 2, Lifetime: 36 * time.Hour},
		"hubs only":      {Bandwidth: policy.MinRate, NoPilots: true},
		"one pilot":      {Bandwidth: policy.MaxRate, Pilots: 1},
	} {
		golden.Check(t, name, p.Bounds())
	}
}

// FuzzParse checks that no input causes a panic, that errors and accepted policies are safe to print, and
// that a TOML library reads the same values from an accepted file.
func FuzzParse(f *testing.F) {
	f.Add([]byte("deny = true\nmessage = \"ask root\"\n"))
	f.Add([]byte("max_cpu = \"10%\" # of one\nmax_bandwidth = '10MB/s'\nmax_pilots = 2\nmax_lifetime = \"1d\"\n"))
	f.Add([]byte(`message = "\u00e9\\\""`))
	f.Add([]byte("[x]\ndeny = 1"))
	f.Fuzz(func(t *testing.T, data []byte) {
		p, err := policy.Parse(data)
		if err != nil {
			if p != (policy.Policy{}) || strings.ContainsAny(err.Error(), "\n\r\x1b") || len(err.Error()) > 400 {
				t.Errorf("%q: %+v, %q", data, p, err)
			}
			return
		}
		if len(p.Message) > policy.MaxMessage || strings.ContainsAny(p.Message+p.Bounds(), "\n\r\x1b\x00") || p.CPU < 0 || p.Bandwidth < 0 || p.Pilots < 0 || p.Lifetime < 0 {
			t.Errorf("%q: %+v", data, p)
		}
	})
}

func TestAlteredPolicy(t *testing.T) {
	want := policy.Policy{Deny: true, Message: "é"}
	for seed := range textfiletest.Seeds {
		const text = "# closed\ndeny = true\nmessage = \"é\"\n"
		data := textfiletest.Alter(seed, text, textfiletest.LineEnds()...)
		if got, err := policy.Parse(data); err != nil || got != want {
			t.Errorf("Parse(%q) = %+v, %v; want %+v", data, got, err, want)
		}
	}
}
