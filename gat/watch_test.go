package gat_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

// follow watches a job and returns the sequence of its states.
func follow(t *testing.T, s *gat.Site, id gat.JobID) []gat.State {
	t.Helper()
	var states []gat.State
	for st, err := range s.Watch(t.Context(), id) {
		if err != nil {
			t.Errorf("watch %s: %v", id, err)
			break
		}
		states = append(states, st.State)
	}
	return states
}

func TestStatesMoveForward(t *testing.T) {
	const (
		u, q, h, r = gat.Unknown, gat.Queued, gat.Held, gat.Running
		d, f, c    = gat.Done, gat.Failed, gat.Cancelled
	)
	for name, test := range map[string]struct{ reported, want []gat.State }{
		"normal":              {[]gat.State{q, r, d}, []gat.State{q, r, d}},
		"repeated states":     {[]gat.State{q, q, r, r, f}, []gat.State{q, r, f}},
		"states out of order": {[]gat.State{r, q, u, h, u, u, r, d}, []gat.State{r, d}},
		"unknown at first":    {[]gat.State{u, u, q, r, c}, []gat.State{u, q, r, c}},
		"lost":                {[]gat.State{r, u, u, u}, []gat.State{r, f}},
		"always unknown":      {[]gat.State{u}, []gat.State{u, f}},
	} {
		bubbleCase(t, name, func(t *testing.T) {
			m := gatmem.New()
			s := site(t, gat.SiteConfig{}, gatmem.Backend{"": m}, "mem:")
			m.Report("j", test.reported...)
			if diff := cmp.Diff(test.want, follow(t, s, "j")); diff != "" {
				t.Errorf("reported %v (-want +got):\n%s", test.reported, diff)
			}
			// A final state does not change, even for a later watcher.
			m.Report("j", r)
			final := test.want[len(test.want)-1:]
			if diff := cmp.Diff(final, follow(t, s, "j")); diff != "" {
				t.Errorf("second watcher (-want +got):\n%s", diff)
			}
		})
	}
}

func TestLostJobHasReason(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := gatmem.New()
		m.ForgetEndedJobs = true
		s := site(t, gat.SiteConfig{Grace: 2}, gatmem.Backend{"": m}, "mem:")
		ids, err := s.Submit(t.Context(), gat.JobSpec{Argv: tool("exit", "0")})
		if err != nil {
			t.Fatal(err)
		}
		var final gat.JobStatus
		for st := range s.Watch(t.Context(), ids...) {
			final = st
		}
		want := gat.JobStatus{ID: ids[0], State: gat.Failed, Exit: -1, Reason: final.Reason}
		golden.Check(t, "", final.Reason)
		if final != want {
			t.Errorf("got %v, want %v", final, want)
		}
	})
}

func TestWatchersShareOnePoll(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := gatmem.New()
		m.HoldJobs = true
		s := site(t, gat.SiteConfig{PollEvery: 10 * time.Second}, gatmem.Backend{"": m}, "mem:")
		ids, err := s.Submit(t.Context(), gat.JobSpec{Argv: tool("exit", "3"), Count: 50})
		if err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		for i, id := range ids {
			wg.Go(func() { // each watcher also covers the previous job
				ended := make(map[gat.JobID]int)
				for st, err := range s.Watch(t.Context(), ids[max(i-1, 0):i+1]...) {
					if err != nil {
						t.Error(err)
					}
					if st.State.Final() {
						ended[st.ID] = st.Exit
					}
				}
				if ended[id] != 3 {
					t.Errorf("job %s: watched to the end, got %v", id, ended)
				}
			})
		}
		take(t.Context(), 65*time.Second) // the polls are at 0, 10, ... 60 s
		if n := m.Calls(gat.OpStatus); n != 7 {
			t.Errorf("%d polls in 65 s, want 7", n)
		}
		for _, id := range ids {
			m.Start(id)
		}
		wg.Wait()
		if n := m.Calls(gat.OpStatus); n != 8 {
			t.Errorf("%d polls in all, want 8", n)
		}
		take(t.Context(), time.Hour)
		if n := m.Calls(gat.OpStatus); n != 8 {
			t.Errorf("%d polls with nobody watching", n-8)
		}
	})
}

func TestWatchEnds(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := gatmem.New()
		s := site(t, gat.SiteConfig{}, gatmem.Backend{"": m}, "mem:")
		m.Report("j", gat.Running)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for range s.Watch(ctx, "j") {
			cancel() // the loop must end after this first status
		}
		for range s.Watch(t.Context()) {
			t.Error("Watch without IDs yielded a value")
		}
		for _, err := range s.Watch(t.Context(), "a b") {
			if gat.ClassOf(err) != gat.Invalid {
				t.Errorf("bad identifier: %v", err)
			}
		}
		closed := make(chan error, 1)
		go func() {
			var final error
			for _, err := range s.Watch(t.Context(), "j") {
				final = err
			}
			closed <- final
		}()
		synctest.Wait()
		s.Close()
		if err := <-closed; !errors.Is(err, gat.ErrClosed) {
			t.Errorf("closed site: %v", err)
		}
		for _, err := range s.Watch(t.Context(), "j") {
			if !errors.Is(err, gat.ErrClosed) {
				t.Errorf("watch at a closed site: %v", err)
			}
		}
	})
}

func TestWatchContinuesAfterErrors(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := gatmem.New()
		s := site(t, gat.SiteConfig{}, gatmem.Backend{"": m}, "mem:")
		m.Fault(gat.OpStatus, 2, gatmem.Fail(gat.Permanent, "queue server away"))
		m.Report("j", gat.Running, gat.Done)
		var got []string
		for st, err := range s.Watch(t.Context(), "j") {
			if err != nil {
				golden.Check(t, "", err)
				got = append(got, "error")
				continue
			}
			got = append(got, st.State.String())
		}
		if diff := cmp.Diff([]string{"error", "error", "running", "done"}, got); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	})
}

// Status first queries the URL through which a job was submitted. An Unknown from another URL is ignored.
func TestStatusPrefersSubmittingURL(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := gatmem.New()
		b := gatmem.New()
		s := site(t, gat.SiteConfig{Retries: -1}, gatmem.Backend{"a": a, "b": b}, "mem://a", "mem://b")
		ids, err := s.Submit(t.Context(), gat.JobSpec{Argv: tool("sleep")})
		if err != nil {
			t.Fatal(err)
		}
		a.Fault(gat.OpStatus, 1, gatmem.Fail(gat.Permanent, "away"))
		if all, err := s.Status(t.Context(), ids...); err == nil {
			t.Errorf("Status = %v although the job's own URL failed, want an error", all)
		}
		if all, err := s.Status(t.Context(), ids...); err != nil || all[0].State != gat.Running {
			t.Errorf("status is %v, %v", all, err)
		}
		// A site that did not submit the job finds it by trying each URL.
		other := site(t, gat.SiteConfig{}, gatmem.Backend{"a": a, "b": b}, "mem://b", "mem://a")
		if err := other.Cancel(t.Context(), ids[0], "never-seen"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if all, err := other.Status(t.Context(), ids...); err != nil || all[0].State != gat.Cancelled {
			t.Errorf("status is %v, %v", all, err)
		}
	})
}

// If cancelling fails over one URL, the jobs of the other URLs are still cancelled.
func TestCancelContinuesAfterError(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := gatmem.New()
		b := gatmem.New()
		b.Report("job.1.mem", gat.Unknown)
		s := site(t, gat.SiteConfig{Retries: -1}, gatmem.Backend{"a": a, "b": b}, "mem://a", "mem://b")
		full := gatmem.Fail(gat.Denied, "full")
		onA, err := s.Submit(t.Context(), gat.JobSpec{Argv: tool("sleep")})
		if err != nil {
			t.Fatal(err)
		}
		a.Fault(gat.OpSubmit, -1, full)
		onB, err := s.Submit(t.Context(), gat.JobSpec{Argv: tool("sleep")})
		if err != nil {
			t.Fatal(err)
		}
		a.Fault(gat.OpCancel, 1, gatmem.Fail(gat.Denied, "not today"))
		err = s.Cancel(t.Context(), append(onA, onB...)...)
		golden.Check(t, "", err)
		synctest.Wait()
		if left := b.Find("sleep"); len(left) > 0 {
			t.Errorf("left on b: %q", left)
		}
		if len(a.Find("sleep")) != 1 {
			t.Error("the job on machine a was cancelled despite the fault")
		}
	})
}

// A new watcher does not wait for the end of a long interval that the login no longer requests.
func TestShortenedInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := gatmem.New()
		m.Queue = &gat.QueueInfo{}
		m.PollEvery = time.Minute
		s := site(t, gat.SiteConfig{}, gatmem.Backend{"": m}, "mem:")
		m.Report("old", gat.Running, gat.Done)
		m.Report("new", gat.Done)
		var wg sync.WaitGroup
		wg.Go(func() { follow(t, s, "old") })
		synctest.Wait()
		m.PollEvery = 2 * time.Second
		began := time.Now()
		follow(t, s, "new")
		if got := time.Since(began); got != m.PollEvery {
			t.Errorf("the new job was polled after %v, want %v", got, m.PollEvery)
		}
		wg.Wait()
	})
}
