//go:build unix

package conda

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// fakeMicromamba logs each request and answers with one package. The package "new" needs glibc 2.34. The package
// "a" has version 2 for glibc 2.28, and version 1 for older ones.
const fakeMicromamba = `#!/bin/sh
[ "$1" != config ] || exec echo '{"channels": ["own"]}'
shift 8
glibc=${CONDA_OVERRIDE_GLIBC#2.}
echo "$glibc: $*" >>"$HOME/log"
version=2 needs=28
[ "$glibc" -ge 28 ] || version=1 needs=17
case $* in
*missing*) echo "no such package in https://host/t/SECRET/c" >&2; exit 1 ;;
*new*) needs=34 ;;
esac
[ "$glibc" -ge $needs ] || { echo "nothing provides __glibc" >&2; exit 1; }
echo '{"actions": {"LINK": [{"name": "a", "version": "'$version'", "build": "0", "depends": ["__glibc >=2.'$needs'"],
	"url": "https://host/t/SECRET/c/a.conda"}]}}'
`

func TestResolve(t *testing.T) {
	home := newHome(t, map[string]string{"micromamba": fakeMicromamba})
	t.Setenv("MAMBA_EXE", filepath.Join(home, "micromamba"))
	cache := t.TempDir()
	for _, step := range []struct {
		name, specs string
		glibc       int
		wantRuns    string // the glibc and the specs of each run of the tool
		wantGlibc   int    // the glibc that the solution needs; 0 for an error
		wantWarning bool
	}{
		{"a new glibc gets the common solution", "a", 36, "28: a\n", 28, false},
		{"the solution is reused", "a", 28, "", 28, false},
		{"an old glibc gets its own solution", "a", 17, "17: a\n", 17, true},
		{"the old solution is cached", "a", 27, "", 17, true},
		{"the common solution is still preferred", "a", 39, "", 28, false},
		{"an added package keeps the others", "b a", 36, "28: a a ==2 0 b\n", 28, false},
		{"a package needs a newer glibc", "new", 28, "28: new\n99: new\n", 34, false},
		{"that failure is cached", "new", 28, "", 34, false},
		{"a host has the newer glibc", "new", 36, "", 34, false},
		{"another failure is not retried", "missing", 36, "28: missing\n", 0, false},
	} {
		warned := false
		r := Resolver{
			Settings: ReadSettings(),
			Cache:    cache,
			Temp:     t.TempDir(),
			Report:   func(string) {},
			Warn:     func(string) { warned = true },
		}
		list, err := r.Resolve(t.Context(), Request{Specs: strings.Fields(step.specs)}, Target{Subdir: "linux-64", Glibc: step.glibc})
		runs, _ := os.ReadFile(filepath.Join(home, "log"))
		os.Remove(filepath.Join(home, "log"))
		needs, _ := GlibcNeeded(list)
		if string(runs) != step.wantRuns || needs != step.wantGlibc || warned != step.wantWarning {
			t.Errorf("%s: got runs %q, glibc %d, warning %v, error %v", step.name, runs, needs, warned, err)
		}
		if (err != nil && strings.Contains(err.Error(), "SECRET")) || (err == nil && strings.Contains(list[0].URL, "SECRET")) {
			t.Errorf("%s: the token is in %v, %v", step.name, list, err)
		}
		if left, _ := os.ReadDir(r.Temp); len(left) > 0 {
			t.Errorf("%s: temporary files remain: %v", step.name, left)
		}
	}
}

func TestChannelsFor(t *testing.T) {
	for _, tt := range []struct{ specs, channels, own, want string }{
		{"a", "", "", "conda-forge |"},
		{"a", "", "lab", "|"},
		{"a", "x nodefaults", "", "x |"},
		{"bioconda::a", "", "", "conda-forge | bioconda"},
		{"bioconda::a", "", "defaults", "conda-forge | bioconda"},
		{"bioconda::a x::b", "", "conda-forge bioconda", "| x"},
	} {
		first, last := channelsFor(Request{Specs: strings.Fields(tt.specs), Channels: strings.Fields(tt.channels)}, strings.Fields(tt.own))
		if diff := cmp.Diff(strings.Fields(tt.want), append(append(first, "|"), last...)); diff != "" {
			t.Errorf("%+v: %s", tt, diff)
		}
	}
}

func TestExplanation(t *testing.T) {
	for _, tt := range []struct{ stdout, stderr, want string }{
		{`{"log_history": [{"level": "error", "message": "Could not solve for environment specs\nThe following package could not be installed\n└─ x =* * does not exist."}]}`, "", "x does not exist"},
		{`{"solver_problems": ["nothing provides y needed by x-1-0"]}`, "critical libmamba", "nothing provides y needed by x-1-0"},
		{`{"message": "not available:\n\n - x\n\nTo search for alternate channels, ..."}`, "", "not available: - x"},
		{"", "Error:   × failed\n  ╰─▶ Cannot solve the request because of: No candidates for x *.\n", "No candidates for x *"},
		{"", "Error:   × 401 for url (https://u:SECRET@host/t/\n  │ SECRET/c)", "401 for url (https://host/c)"},
	} {
		if got := explanation([]byte(tt.stdout), tt.stderr); got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}
