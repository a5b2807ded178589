package format_test

import (
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/format"
)

func TestWithHint(t *testing.T) {
	for program, want := range map[string]string{
		"Rscript":    "r-base",
		"mpirun":     "openmpi",
		"python3.12": "python=3.12",
		"julia":      "julia",
		"x; reboot":  "NAME",
		"":           "NAME",
	} {
		if got := format.WithHint(program); !strings.HasSuffix(got, "--with "+want) {
			t.Errorf("%q: got %q, want --with %s", program, got, want)
		}
	}
}

func TestProgramNotFound(t *testing.T) {
	for line, want := range map[string]string{
		"/usr/bin/sh: 1: Rscript: not found":                "Rscript",
		"job.sh: line 3: julia: command not found":          "julia",
		"sh: 1: ./sim: not found":                           "",
		"zsh:1: command not found: node":                    "node",
		"/usr/bin/env: ‘lua’: No such file or directory":    "lua",
		"sim: error while loading shared libraries: lib.so": "",
	} {
		if got := format.ProgramNotFound(line); got != want {
			t.Errorf("%q: got %q, want %q", line, got, want)
		}
	}
}

// A hint names no package that may not exist, and replaces a build tool of the JVM with a java command.
func TestHintSuggestsOnlyWhatWorks(t *testing.T) {
	if got := format.WithHint("solver"); strings.Contains(got, "solver") {
		t.Errorf("the hint for an unknown program is %q, want no package of its name", got)
	}
	for _, tool := range []string{"mvn", "gradle", "sbt", "lein"} {
		if got := format.WithHint(tool); !strings.Contains(got, "java -cp") || strings.Contains(got, "--with") {
			t.Errorf("the hint for %s is %q, want a java command", tool, got)
		}
	}
}
