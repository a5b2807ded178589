package batch_test

import (
	"errors"
	"net/url"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
)

// A submission whose reply is lost is never repeated, despite retries and a second URL. Its jobs can be
// found by name in a newer listing.
func TestLostReplyIsNotResubmitted(t *testing.T) {
	t.Parallel()
	f := batchtest.Slurm(t, slurm.Dialect(), local.Backend{})
	s, err := gat.NewSite(gat.SiteConfig{Name: "das", URLs: []*url.URL{f.URL(), f.URL()}, Backends: []gat.Backend{f.Backend}, PollEvery: 500 * time.Millisecond, Retries: 3, Backoff: time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	f.Write(t, "hold", "")
	// Fill the shared cache with a listing from before the submission.
	if found, err := s.Find(t.Context(), "lost", time.Time{}); err != nil || len(found) != 0 {
		t.Fatalf("Find before any submission = %v, %v; want none", found, err)
	}
	for n, stderr := range []string{
		"sbatch: error: Batch job submission failed: Socket timed out on send/recv operation",
		"sbatch: error: Batch job submission failed: Zero Bytes were transmitted or received",
		"",
	} {
		f.Write(t, "lost-sbatch", stderr+"\n")
		if stderr == "" {
			f.Remove(t, "lost-sbatch")
			f.Write(t, "mute-sbatch", "")
		}
		ids, err := s.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}, Name: "lost", Count: 2})
		if len(ids) > 0 || !errors.Is(err, gat.ErrUnsure) || gat.ClassOf(err) != gat.Transient {
			t.Errorf("%q: %v, %v; want a transient ErrUnsure", stderr, ids, err)
		}
		found, err := s.Find(t.Context(), "lost", time.Now())
		if err != nil || len(found) != 2*(n+1) {
			t.Errorf("%q: Find = %v, %v; want %d jobs", stderr, found, err, 2*(n+1))
		}
		defer func() {
			for _, st := range found {
				s.Cancel(t.Context(), st.ID)
			}
		}()
	}
	// A submission that certainly failed may be retried.
	f.Remove(t, "mute-sbatch")
	f.Write(t, "fault-sbatch", "1\nsbatch: error: Batch job submission failed: Unable to contact slurm controller (connect failure)\n")
	if _, err := s.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}, Name: "lost"}); errors.Is(err, gat.ErrUnsure) || gat.ClassOf(err) != gat.Transient {
		t.Errorf("controller down: got %v, want a transient error without ErrUnsure", err)
	}
}
