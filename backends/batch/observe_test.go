package batch_test

import (
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
)

// Each scheduler command is reported to the observer. Of the script, only the size is reported.
func TestCommandsAreObserved(t *testing.T) {
	t.Parallel()
	f := batchtest.Slurm(t, slurm.Dialect(), local.Backend{})
	var mu sync.Mutex
	reported := make(map[string]int)
	var all []string
	observe := func(op gat.Operation) {
		mu.Lock()
		defer mu.Unlock()
		if op.Op != gat.OpCommand {
			return
		}
		if op.Site != "das" || op.URL == "" || op.At.IsZero() || op.Err != nil {
			t.Errorf("incomplete or failed operation: %+v", op)
		}
		all = append(all, op.Detail)
		for _, tool := range []string{"sbatch", "scancel"} {
			if strings.Contains(op.Detail, tool) {
				reported[tool]++
				if tool == "sbatch" && op.Up == 0 && !strings.HasPrefix(op.Detail, "sh -c") {
					t.Errorf("the submission has no script size: %+v", op)
				}
			}
		}
	}
	s, err := gat.NewSite(gat.SiteConfig{Name: "das", URLs: []*url.URL{f.URL()}, Backends: []gat.Backend{f.Backend}, PollEvery: 20 * time.Millisecond, Retries: -1, Observe: observe})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	f.Write(t, "hold", "")
	ids, err := s.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/cat"}, Name: "told", Count: 2, Stdin: []byte("a secret"), Env: []string{"KEY=another secret"}})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Cancel(t.Context(), ids...); err != nil {
		t.Fatal(err)
	}
	mu.Lock()
	defer mu.Unlock()
	if reported["sbatch"] != 1 || reported["scancel"] != 1 {
		t.Errorf("reported %v, want sbatch and scancel once each:\n%s", reported, strings.Join(all, "\n"))
	}
	if text := strings.Join(all, "\n"); strings.Contains(text, "secret") || strings.Contains(text, "end-") {
		t.Errorf("the reports contain a secret or the end marker:\n%s", text)
	}
}
