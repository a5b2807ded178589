package swarm

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/swarm/internal/picker"
)

func TestEachSiteReceivesOneCopy(t *testing.T) {
	inWorld(t, func(w *world) {
		w.swarm(w.node("a"), w.node("a"), w.node("a"), w.node("b"), w.node("b"), w.node("c"))
		w.swarm(w.node("c")) // joins late
		for _, site := range []string{"a", "b", "c"} {
			if n := w.copies(func(l Link) bool { return l.To == site && l.From != site }); n < 0.99 || n > 1.2 {
				w.Errorf("%.2f copies entered site %s, want about 1", n, site)
			}
		}
		if n := w.copies(fromOrigin); n > 1.5 {
			w.Errorf("the origin sent %.2f copies, want at most 1.5", n)
		}
	})
}

// Guests are not among the sites that the origin knew when it offered the set.
func TestGuestsJoinLate(t *testing.T) {
	inWorld(t, func(w *world) {
		w.swarm(w.node("a"))
		w.swarm(w.node("guest-1"), w.node("guest-2"), w.node("guest-3"))
		if n := w.copies(func(l Link) bool { return l.To == wire.AllGuests }); n < 2.99 || n > 3.6 {
			w.Errorf("the guests received %.2f copies, want about 3", n)
		}
	})
}

func TestLongManifestsComeFromSeniors(t *testing.T) {
	inWorld(t, func(w *world) {
		w.large = 1
		w.swarm(w.node("a"), w.node("a"), w.node("a"), w.node("a"))
		if n := w.copies(fromOrigin); n != 1 {
			w.Errorf("the origin sent %v copies, want each chunk and manifest once", n)
		}
	})
}

func TestSeniorSendsCorruptManifest(t *testing.T) {
	inWorld(t, func(w *world) {
		w.large = 1
		bad := w.node("a")
		tampered := false
		bad.tamper = func(_ int, p []byte) ([]byte, error) {
			if i := bytes.Index(p, []byte("text7")); i >= 0 {
				p[i] = 'n'
				tampered = true
			}
			return p, nil
		}
		w.swarm(bad)
		if w.swarm(w.node("a")); !tampered {
			w.Error("no manifest was requested from the senior")
		}
	})
}

func TestWarmStoreSeeds(t *testing.T) {
	inWorld(t, func(w *world) {
		warm := w.node("a")
		began := time.Now()
		for _, p := range splitPieces(w.set.All(), w.set.Size()) {
			w.give(warm, p)
		}
		if w.swarm(warm); time.Since(began) >= picker.TickEvery {
			w.Errorf("a pilot that already has all pieces waited for %v", time.Since(began))
		}
		if w.swarm(w.node("a"), w.node("a")); w.copies(fromOrigin) > 0.01 {
			w.Errorf("the origin sent %.2f copies, want almost none", w.copies(fromOrigin))
		}
	})
}

func TestProgress(t *testing.T) {
	for name, large := range map[string]int64{"in a swarm": 1 << 20, "alone": 1 << 30} {
		inWorld(t, func(w *world) {
			w.large = large
			half := make(chan Progress, 1)
			time.AfterFunc(2100*time.Millisecond, func() { half <- w.launcher.Progress(job) })
			w.must(w.fetch(w.node("a")))
			synctest.Wait()
			p := <-half
			end := w.launcher.Progress(job)
			if p.Waiting != 1 || p.Missing < p.Size/5 || p.Missing > p.Size*4/5 || end.Waiting != 0 {
				w.Errorf("%s: progress is %+v halfway and %+v at the end", name, p, end)
			}
		})
	}
}

func TestLimits(t *testing.T) {
	for site, want := range map[string]float64{"a": dataSize / 1e6, "slow": dataSize / 100e3} {
		inWorld(t, func(w *world) {
			if site == "slow" { // the site then also fetches from a neighbour, which the origin cannot throttle
				w.swarm(w.node("b"))
			}
			began := time.Now()
			w.swarm(w.node(site))
			if took := time.Since(began).Seconds(); took < 0.9*want || took > 1.4*want {
				w.Errorf("site %s took %.1f s, want about %.1f", site, took, want)
			}
		})
	}
}

func TestBadNeighbour(t *testing.T) {
	for name, tamper := range map[string]func(int, []byte) ([]byte, error){
		"alters a chunk": func(before int, p []byte) ([]byte, error) {
			if before > dataSize/2 && len(p) > 1000 {
				p[500]++
			}
			return p, nil
		},
		"sends garbage": func(int, []byte) ([]byte, error) { return []byte("\x00\x00\x00\x07garbage"), nil },
		"stalls near the end": func(before int, p []byte) ([]byte, error) {
			if before > dataSize {
				p = nil
			}
			return p, nil
		},
		"has lost its announced pieces": nil,
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				bad := w.node("a")
				bad.tamper = tamper
				if w.swarm(bad); tamper == nil {
					w.must(bad.store.Drop(job))
				}
				began := time.Now()
				w.swarm(w.node("a"))
				took := time.Since(began)
				n := w.copies(fromOrigin)
				if took > 25*time.Second || n < 1.02 {
					w.Errorf("took %v and the origin sent %.2f copies; want at most 25 s and more than one copy", took, n)
				}
			})
		})
	}
}

func TestChunkAlteredOnDisk(t *testing.T) {
	inWorld(t, func(w *world) {
		bad := w.node("a")
		w.swarm(bad)
		files, _ := filepath.Glob(filepath.Join(bad.dir, "*"))
		for _, f := range files {
			w.must(os.WriteFile(f, make([]byte, dataSize), 0o600))
		}
		if w.swarm(w.node("a")); w.copies(fromOrigin) < 1.99 {
			w.Error("the second pilot accepted corrupt pieces from the first")
		}
	})
}

func TestResumesAfterLostLinks(t *testing.T) {
	inWorld(t, func(w *world) {
		w.launcher.tamper = func(before int, p []byte) ([]byte, error) {
			if before > dataSize/2 {
				return nil, io.ErrClosedPipe
			}
			return p, nil
		}
		if w.swarm(w.node("a")); w.copies(fromOrigin) > 1.3 {
			w.Errorf("the origin sent %.2f copies, want at most 1.3", w.copies(fromOrigin))
		}
	})
}

func TestImporterDies(t *testing.T) {
	inWorld(t, func(w *world) {
		first := w.node("a")
		w.wg.Go(func() { w.fetch(first) })
		time.AfterFunc(2*time.Second, first.kill)
		<-time.After(time.Second)
		if w.swarm(w.node("a"), w.node("a")); w.copies(fromOrigin) > 1.3 {
			w.Errorf("the origin sent %.2f copies, want at most 1.3", w.copies(fromOrigin))
		}
	})
}

func TestSwarmContinuesWithoutOrigin(t *testing.T) {
	inWorld(t, func(w *world) {
		// Two sites each have half of the pieces. No piece is transferred until the origin has left.
		nodes := []*node{w.node("a"), w.node("b"), w.node("b")}
		for i, p := range splitPieces(w.set.All(), w.set.Size()) {
			w.give(nodes[i%2], p)
		}
		for _, n := range append(nodes, w.launcher) {
			n.tamper = func(_ int, p []byte) ([]byte, error) {
				if len(p) > 1000 {
					<-w.launcher.life.Done()
				}
				return p, n.life.Err()
			}
		}
		time.AfterFunc(1500*time.Millisecond, w.launcher.kill)
		w.swarm(nodes...)
	})
}

func TestFileShrinks(t *testing.T) {
	inWorld(t, func(w *world) {
		time.AfterFunc(time.Second, func() { os.Truncate(filepath.Join(w.dir, "data"), 1000) })
		errs := make(chan error)
		for _, n := range []*node{w.node("a"), w.node("a")} {
			w.wg.Go(func() { errs <- w.fetch(n) })
		}
		for range 2 {
			if err := <-errs; err == nil || !strings.Contains(err.Error(), "data "+staging.ErrChanged.Error()) {
				w.Errorf("got %v, want an error that names the file", err)
			}
		}
	})
}

func TestDiskFillsUp(t *testing.T) {
	skip.UnlessLinux(t, "the test uses /dev/full")
	inWorld(t, func(w *world) {
		full := w.node("a")
		failed := make(chan error, 1)
		w.wg.Go(func() { failed <- w.fetch(full) })
		var replaced atomic.Bool
		time.AfterFunc(2*time.Second, func() { // when about 60% has arrived
			files, _ := filepath.Glob(filepath.Join(full.dir, "*"))
			for _, f := range files {
				link := filepath.Join(full.dir, "link")
				replaced.Store(errors.Join(os.Symlink("/dev/full", link), os.Rename(link, f)) == nil)
			}
		})
		<-time.After(time.Second)
		w.swarm(w.node("a"))
		if err := <-failed; !errors.Is(err, staging.ErrFull) {
			w.Errorf("got %v, want ErrFull (store files replaced by /dev/full: %v)", err, replaced.Load())
		}
	})
}

func TestPiecesOnlyWithGrant(t *testing.T) {
	inWorld(t, func(w *world) {
		member := w.node("a")
		stranger := w.node("a")
		stranger.ungranted = true
		w.swarm(member)
		for _, to := range []*node{w.launcher, member} {
			for _, join := range []wire.SwarmJoin{{}, {Tracker: true}, {Fetch: true}} {
				join.Root = w.set.Root()
				join.Job = job
				s, err := w.open(stranger, to.ID)
				w.must(errors.Join(err, wire.WriteFrame(s, &join)))
				if join.Fetch {
					wire.WriteFrame(s, &wire.Want{Job: job, Digests: []wire.Digest{join.Root}})
				}
				if n, _ := s.Read(make([]byte, 1)); n > 0 {
					w.Errorf("node %d answered a pilot without a grant", to.ID[0])
				}
				s.Close()
			}
		}
	})
}

func TestRefusedPilotFetchesDirectly(t *testing.T) {
	inWorld(t, func(w *world) {
		began := time.Now()
		local := w.node("here")
		if err := w.fetch(local); err != nil || local.plain.Load() < dataSize || time.Since(began) > 0 {
			w.Errorf("error %v; fetched %d bytes directly in %v, want all of them without delay", err, local.plain.Load(), time.Since(began))
		}
	})
}
