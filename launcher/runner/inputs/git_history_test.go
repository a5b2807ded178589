package inputs

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/git"
)

func TestLacksCommits(t *testing.T) {
	for calls, want := range map[string]bool{
		"git log --oneline | wc -l":        true,
		"git log -1; git log":              true,
		`run(["git", "rev-list", "HEAD"])`: true,
		"import setuptools_scm":            true,
		`run(["git", "log", "-n", "1"])`:   false,
		"git rev-parse HEAD > log.txt":     false,
	} {
		if got := lacksCommits(git.Gaps{Log: true, Describe: true}, calls); got != want {
			t.Errorf("%s: got %v, want %v", calls, got, want)
		}
		if lacksCommits(git.Gaps{}, calls) {
			t.Errorf("%s: a complete copy lacks commits", calls)
		}
	}
}
