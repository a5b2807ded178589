package check

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// The clock offset is exact if date prints nanoseconds, and otherwise accurate to half a second.
func TestParseProperties(t *testing.T) {
	t.Parallel()
	now := time.Unix(1_800_000_000, 0)
	for text, want := range map[string]time.Duration{
		"clock 1800000000.250000000":   250 * time.Millisecond,
		"clock 1800000300.N":           300*time.Second + 500*time.Millisecond,
		"clock 1799999940":             -59500 * time.Millisecond,
		"clock 1800000000.9999999999":  500 * time.Millisecond,
		"clock soon":                   0,
		"clock 99999999999999999999.1": 0,
		"":                             0,
	} {
		if got := parseProperties([]byte(text+"\n"), now).offset; got != want {
			t.Errorf("%q: %v, want %v", text, got, want)
		}
	}
	s := parseProperties([]byte("memory 1024\noutbound none\nnoise\n"), now)
	if s.memory != 1<<20 || s.outbound != "none" {
		t.Errorf("%+v", s)
	}
}

// Truncated output is an error, and does not mean that the host has no Java.
func TestParseJavaRejectsTruncatedOutput(t *testing.T) {
	t.Parallel()
	if _, _, err := parseJava("", false, nil); err == nil {
		t.Error("parseJava accepted output without the Java section")
	}
	broken := errors.New("the connection broke")
	found, modules, err := parseJava("java 21 /usr/bin/java\nmodule jdk/21\n", true, broken)
	if len(found) != 1 || len(modules) != 1 || !errors.Is(err, broken) {
		t.Errorf("%v, %v, %v", found, modules, err)
	}
	_, _, err = parseJava("setup failed\n", true, errors.New("no such module"))
	if _, ok := errors.AsType[*setupError](err); !ok || !strings.Contains(err.Error(), "no such module") {
		t.Errorf("setup: %v", err)
	}
}

// A remote host may get Java from the user's shell startup files, so the note suggests --deep. On this
// machine, workers have the environment that the check has already searched.
func TestCheckWithoutJava(t *testing.T) {
	t.Parallel()
	for _, here := range []bool{false, true} {
		for _, modules := range [][]string{nil, {"java/17"}} {
			c := SiteCheck{JavaModules: modules}
			c.java(&sites.Site{Kind: gat.Kind{Here: here}}, nil)
			text := c.Notes.String()
			if strings.Contains(text, "--deep") == here || strings.Contains(text, "java/17") != (modules != nil) {
				t.Errorf("here %v, with modules %q: %s", here, modules, text)
			}
		}
	}
}
