package runner_test

import (
	"regexp"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

func TestHostsFile(t *testing.T) {
	t.Parallel()
	skip.UnlessShell(t)
	b := e2e.NewBench(t, nil)
	app := b.Script(`echo "${ZORILLA_NETWORK-none}"; cat "${ZORILLA_HOSTS-/dev/null}"`)
	for workers, want := range map[int]string{1: `^none\n$`, 2: `^host\n0 [0-9a-f.:]+\n1 [0-9a-f.:]+\n$`} {
		r, _ := b.Run(workload.Job{App: app, Workers: workers}, "[site.here]\nurl = 'local:'\nslots = 2\n", nil)
		e2e.WantOK(t, r)
		if got := b.Stdout(r, workers-1); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("one of %d workers printed %q, want %s", workers, got, want)
		}
	}
}
