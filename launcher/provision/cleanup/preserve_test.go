package cleanup_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/hosttest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// another creates a second run in the same state directory. The caller must close it.
func (r *deadRun) another(header record.Header) *record.Dir {
	state, err := record.OpenState(r.opts.State)
	must(r.t, err)
	header.Run = "bbbbbbbb"
	run, err := state.Create(header)
	must(r.t, err)
	return run
}

func agree(context.Context, string, []string) bool { return true }

// A power cut can replace several lines with zeros.
func TestDamagedLedger(t *testing.T) {
	inBubble(t, func(t *testing.T, r *deadRun) {
		path := filepath.Join(r.run.Path, "ledger.jsonl")
		read := func() []byte {
			data, err := os.ReadFile(path)
			must(t, err)
			return data
		}

		from := len(read())
		r.dir("lost", "", r.site("mem", "lost"))
		to := len(read())
		h := r.site("mem", "lab")
		r.dir("lab", "", h)
		r.run.Close()

		data := read()
		clear(data[from : to-1])
		must(t, os.WriteFile(path, data, 0o600))

		for _, runs := range []int{1, 0} {
			if report, err := cleanup.Run(t.Context(), r.opts); err == nil || len(report.Runs) != runs {
				t.Errorf("got %+v, %v; want %d cleaned runs and an error", report, err, runs)
			}
			wantEmpty(t, h)
		}
	})
}

// The sites of such a sweep still run its tasks and hold their results.
func TestResumableSweepIsCleanedOnlyByName(t *testing.T) {
	inBubble(t, func(t *testing.T, r *deadRun) {
		h := r.site("mem", "lab")
		r.dir("lab", "", h)
		dir := r.run.Path
		keys := new(record.Keys)
		must(t, keys.Save(dir))
		must(t, keys.Add(r.run.Name, record.SavedJob{}))
		must(t, keys.Begin(r.run.Name))

		if report := r.gc(); len(report.Alone) != 1 || len(h.Sessions()) != 1 {
			t.Fatalf("got %+v and the directories %q, want the sweep to be skipped", report, h.Sessions())
		}

		r.opts.Runs = []string{string(session)}
		if report := r.gc(); len(report.Alone) != 1 || len(h.Sessions()) != 1 {
			t.Fatalf("got %+v and the directories %q, want no removal without consent", report, h.Sessions())
		}

		r.opts.Discard = agree
		r.wantGC(1, 0)
		wantEmpty(t, h)
		if _, err := record.ReadKeys(dir); err == nil {
			t.Error("the keys of the sweep were not removed")
		}
	})
}

// No site can run such a sweep, so its pilots would idle.
func TestSweepThatNeverBeganIsCleaned(t *testing.T) {
	inBubble(t, func(t *testing.T, r *deadRun) {
		h := r.site("mem", "lab")
		r.dir("lab", "", h)
		keys := new(record.Keys)
		must(t, keys.Save(r.run.Path))
		must(t, keys.Add(r.run.Name, record.SavedJob{}))

		r.wantGC(1, 0)
		wantEmpty(t, h)
	})
}

func TestRunningSessionIsNotCleanedByName(t *testing.T) {
	inBubble(t, func(t *testing.T, r *deadRun) {
		defer r.run.Close()
		h := r.site("mem", "lab")
		r.dir("lab", "", h)

		r.opts.Runs = []string{r.run.Name}
		if _, err := cleanup.Run(t.Context(), r.opts); err == nil || len(h.Sessions()) != 1 {
			t.Errorf("got %v and the directories %q, want an error and one directory", err, h.Sessions())
		}
	})
}

func TestCacheRemainsWhileRunUsesIt(t *testing.T) {
	inBubble(t, func(t *testing.T, r *deadRun) {
		head := r.site("mem", "lab")
		node := r.newHost("node")
		head.Behind = map[string]*gatmem.Machine{"node": node.Machine}
		cache := record.Resource{Site: "lab", Host: "node", Kind: record.KindCache, Details: record.Details{Path: "/scratch/zorilla-1", Keep: true}}
		r.made(cache)
		r.run.Close()
		r.opts.Caches = true

		active := r.another(record.Header{})
		_, err := active.Ledger.Declare(cache)
		must(t, err)
		if report, err := cleanup.Run(t.Context(), r.opts); err == nil || len(report.Emptied) > 0 || node.Calls(gat.OpRun) > 0 {
			t.Errorf("beside an active run: got %+v, %v; want an error and no removal", report, err)
		}
		active.Close()

		node.Fault(gat.OpRun, 1, gatmem.Fail(gat.Permanent, "no"))
		if _, err := cleanup.Run(t.Context(), r.opts); err == nil {
			t.Error("a failed removal was not reported")
		}
		if report := r.gc(); len(report.Emptied) != 1 || head.Calls(gat.OpRun) > 0 {
			t.Errorf("got %+v, want the cache emptied on the inner host only", report)
		}
	})
}

// A run that has ended with results at a site keeps its keys until the site has answered, or the user discards the
// results.
func TestEndedRunStaysAttachable(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		answer     string // of the cleanup script
		discard    bool
		attachable bool
	}{
		"the site has results":      {answer: "kept\nend\n", attachable: true},
		"the site does not answer":  {attachable: true},
		"the site has no results":   {answer: "end\n"},
		"the user discards results": {discard: true},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, r *deadRun) {
				r.site("mem", "lab").Install("/bin/sh", func(_ context.Context, p *gatmem.Proc) int {
					fmt.Fprint(p.Stdout, tt.answer)
					return 0
				})
				r.made(record.Resource{Site: "lab", Kind: record.KindDir, Details: record.Details{Path: "/scratch/" + sessiondir.Name(session)}})
				keys := new(record.Keys)
				dir := r.run.Path
				must(t, keys.Save(dir))
				must(t, keys.Add(string(session), record.SavedJob{Begun: true, Ended: record.OutcomeInterrupted}))

				if tt.discard {
					r.opts.Runs = []string{string(session)}
					r.opts.Discard = agree
				}
				if report := r.gc(); len(report.Alone) > 0 {
					t.Error("gc has skipped a run that has ended")
				}
				if _, err := record.ReadKeys(dir); (err == nil) != tt.attachable {
					t.Errorf("reading the keys returned %v; want them to exist: %v", err, tt.attachable)
				}
			})
		})
	}
}

// A removal from a slow file system may take many minutes, as long as it reports progress within the site's timeout.
func TestSlowRemoval(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		progress      string
		minutes       int
		removed, left int
	}{
		"with progress":  {"\n", 20, 1, 0},
		"briefly silent": {"", 5, 1, 0},
		"silent":         {"", 20, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, r *deadRun) {
				r.site("mem", "lab").Install("/bin/sh", func(ctx context.Context, p *gatmem.Proc) int {
					if p.Args[2] != host.CleanScript {
						return 0
					}
					for range 2 * c.minutes {
						select {
						case <-time.After(30 * time.Second):
							fmt.Fprint(p.Stderr, c.progress)
						case <-ctx.Done():
							return 1
						}
					}
					fmt.Fprintln(p.Stdout, "end")
					return 0
				})
				r.made(record.Resource{Site: "lab", Kind: record.KindDir, Details: record.Details{Path: "/scratch/" + sessiondir.Name(session)}})
				r.wantGC(c.removed, c.left)
			})
		})
	}
}

func TestIncompleteCleanupRemainsInLedger(t *testing.T) {
	t.Parallel()
	const found = "base /scratch\nend\n"
	for name, outputs := range map[string]map[string]string{
		"search cut off":  {host.FindScript: ""},
		"cleanup cut off": {host.FindScript: found, host.CleanScript: ""},
		"process remains": {host.FindScript: found, host.CleanScript: "left process 7\nend\n"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, r *deadRun) {
				r.site("mem", "lab").Install("/bin/sh", func(_ context.Context, p *gatmem.Proc) int {
					fmt.Fprint(p.Stdout, outputs[p.Args[2]])
					return 0
				})
				r.planned(record.Resource{Site: "lab", Kind: record.KindDir})
				r.wantGC(0, 1)
			})
		})
	}
}

func TestJobThatCannotBeCancelledRemainsInLedger(t *testing.T) {
	inBubble(t, func(t *testing.T, r *deadRun) {
		h := r.site("noshell", "gram")
		r.made(record.Resource{Site: "gram", Kind: record.KindJob, Details: record.Details{Jobs: []string{string(r.submit(h, "ours"))}}})
		h.Fault(gat.OpCancel, -1, gatmem.Fail(gat.Permanent, "no"))
		r.wantGC(0, 1)
	})
}

// Several machines may share the state directory. A local path or process ID means nothing on the others.
func TestLocalSiteOfAnotherMachine(t *testing.T) {
	inBubble(t, func(t *testing.T, r *deadRun) {
		r.run.Close()
		r.run = r.another(record.Header{MachineID: &record.MachineID{Name: "another.invalid"}})
		r.opts.Backends = []gat.Backend{hosttest.Backend{Backend: r.machines, Scheme: "mem", SiteKind: gat.Kind{Here: true}}}
		h := r.site("mem", "here")
		r.dir("here", "", h)

		if report := r.gc(); len(report.Elsewhere) != 1 {
			t.Errorf("got %+v, want a run that may still be active", report)
		}

		<-time.After(100 * 365 * 24 * time.Hour) // the run's files have times from the real clock
		r.wantGC(0, 1)
		if n := h.Calls(gat.OpRun); n > 0 {
			t.Errorf("%d commands ran on this machine, want none", n)
		}
	})
}

// An unconfirmed entry names the session's directory if it is local, and otherwise the site's scratch
// directory. That path may exist on this machine too.
func TestUnconfirmedDirectoryOnThisMachine(t *testing.T) {
	inBubble(t, func(t *testing.T, r *deadRun) {
		scratch := t.TempDir()
		must(t, os.Chmod(scratch, 0o700))
		own := filepath.Join(scratch, sessiondir.Name(session))
		other := filepath.Join(scratch, "other")
		must(t, os.Mkdir(own, 0o700))
		must(t, os.Mkdir(other, 0o700))
		r.site("mem", "here")
		r.site("mem", "lab")
		r.planned(record.Resource{Site: "here", Kind: record.KindDir, Local: true, Details: record.Details{Path: own}})
		r.planned(record.Resource{Site: "here", Kind: record.KindPilot, Local: true, Details: record.Details{Path: other}})
		r.planned(record.Resource{Site: "lab", Kind: record.KindDir, Details: record.Details{Path: scratch}})

		r.wantGC(3, 0)
		if entries, err := os.ReadDir(scratch); len(entries) != 1 || entries[0].Name() != "other" {
			t.Errorf("the scratch directory has %v (%v), want only the other directory", entries, err)
		}
	})
}
