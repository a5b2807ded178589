package job_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A worker is repeatedly stopped at the end of its pilot's wall time. It is restarted as long as it makes
// progress.
func TestRestartsWhileWorkerMakesProgress(t *testing.T) {
	const most = 6 // number of attempts that the test runs
	for name, tt := range map[string]struct {
		result func(attempt uint32) wire.Result
		lost   func(attempt uint32) string // why the changed files did not reach the launcher; empty if they did
		starts int                         // expected number of starts; most means no limit
	}{
		"new files every time":  {result: func(n uint32) wire.Result { return wire.Result{Root: wire.Digest{byte(n)}, FullWalltime: true} }, starts: most},
		"no files":              {result: func(uint32) wire.Result { return wire.Result{FullWalltime: true} }, starts: 2},
		"same files every time": {result: func(uint32) wire.Result { return wire.Result{Root: wire.Digest{7}, FullWalltime: true} }, starts: 2},
		"stopped early":         {result: func(uint32) wire.Result { return wire.Result{} }, starts: most},
		"files missing":         {result: func(uint32) wire.Result { return wire.Result{Missing: 1, FullWalltime: true} }, starts: 2},
		"collection always fails": {result: func(n uint32) wire.Result { return wire.Result{Root: wire.Digest{byte(n)}, FullWalltime: true} },
			lost: func(uint32) string { return "fake collection error" }, starts: 2},
		"collection fails once": {result: func(n uint32) wire.Result { return wire.Result{Root: wire.Digest{byte(n)}, FullWalltime: true} },
			lost: func(n uint32) string {
				if n == 3 {
					return "fake collection error"
				}
				return ""
			}, starts: most},
	} {
		t.Run(name, func(t *testing.T) {
			p, fx := start(t, spec(1))
			now := mono.At(time.Second)
			attempt := uint32(1)
			for ; attempt <= most; attempt++ {
				r := tt.result(attempt)
				r.Exit = wire.Exit{Reason: wire.ExitDrained, Why: wire.Reason{Code: wire.ReasonWalltime}}
				from := lastGranted(t, fx)
				fx.Collects = nil
				p.Report(now, from, &wire.Report{Job: id, Seq: uint64(attempt), Workers: []wire.Status{
					{Attempt: wire.Attempt{Attempt: attempt}, State: wire.WorkerExited, Result: &r}}}, fx)
				for _, c := range fx.Collects {
					why := ""
					if tt.lost != nil {
						why = tt.lost(attempt)
					}
					p.Collected(now, c.Node, c.ID(), why, fx)
				}
				if p.Ended() != nil {
					break
				}
				now = now.Add(time.Second)
				p.Claim(now, wire.NodeID{2, byte(attempt)}, "site", &wire.Claim{Job: id, Seq: 1, Workers: 1}, fx)
			}
			end := p.Ended()
			if tt.starts == most {
				if end != nil {
					t.Errorf("the job ended after %d starts with %+v, want it to continue", attempt, end)
				}
				return
			}
			if end == nil || int(attempt) != tt.starts || end.Outcome != job.Limit || end.Exit != job.ExitLimit {
				t.Errorf("after %d starts the job's end is %+v, want exit status 4 after %d", attempt, end, tt.starts)
			}
		})
	}
}

// A worker is stopped repeatedly. An attempt gets the saved files only if it runs at the same site as the
// previous attempt.
func TestSavedFilesStayAtTheirSite(t *testing.T) {
	for name, tt := range map[string]struct {
		sites      []string // sites of the later attempts; the first runs at "site"
		checkpoint []string
		ends       bool
	}{
		"same site":            {sites: []string{"site", "site", "site", "site"}},
		"there and back":       {sites: []string{"other", "other", "site", "site"}},
		"always moving":        {sites: []string{"other", "site", "other"}, ends: true},
		"moving, checkpointed": {sites: []string{"other", "site", "other", "site"}, checkpoint: []string{"**"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := spec(1)
			s.Program.Checkpoint = tt.checkpoint
			p, fx := start(t, s)
			stop := func(attempt uint32) {
				now := mono.At(time.Duration(attempt) * time.Second)
				r := wire.Result{Root: wire.Digest{byte(attempt)}, FullWalltime: true, Exit: wire.Exit{Reason: wire.ExitDrained}}
				status := wire.Status{Attempt: wire.Attempt{Attempt: attempt}, State: wire.WorkerExited, Result: &r}
				p.Report(now, lastGranted(t, fx), &wire.Report{Job: id, Seq: 1, Workers: []wire.Status{status}}, fx)
				p.Collected(now, wire.NodeID{}, wire.Key{Job: id, Attempt: attempt}.Bundle(), "", fx)
			}
			stop(1)
			before := "site"
			for i, site := range tt.sites {
				attempt := uint32(i + 2)
				p.Claim(mono.At(time.Duration(attempt)*time.Second), wire.NodeID{2, byte(attempt)}, site, &wire.Claim{Job: id, Seq: 1, Workers: 1}, fx)
				var want wire.Digest
				if site == before {
					want = wire.Digest{byte(attempt - 1)}
				}
				if u := fx.Updates[len(fx.Updates)-1]; u.Change != job.Granted || u.From.Root != want {
					t.Fatalf("attempt %d at %s after %s: %v from %v, want a grant from %v", attempt, site, before, u.Change, u.From.Root, want)
				}
				before = site
				stop(attempt)
			}
			if end := p.Ended(); (end != nil) != tt.ends {
				t.Errorf("Ended() = %+v, want ended: %v", end, tt.ends)
			}
		})
	}
}
