package launcher

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/watch"
)

// saveTime bounds how long what was saved is written to the output directory at the end.
const saveTime = 10 * time.Minute

// saves keeps what workers had changed when they were told to stop, and serves it to their
// next attempts. What is left of it at the end goes to the output directory.
type saves struct {
	j *jobRun

	mu   sync.Mutex
	sets map[uint32][]savedSet // by rank, the newest last
}

type savedSet struct {
	set     staging.Name
	attempt uint32 // that left it
	site    string
	store   *staging.Store
	files   int
	names   []string // of the first files
}

// fetch brings home what a worker had changed.
func (v *saves) fetch(ctx context.Context, c core.Collect, request staging.Request) error {
	defer v.j.checkpoints.Saving()()
	site := v.j.sink.siteOf(c.Key.Rank)
	dir := filepath.Join(v.j.dir, fmt.Sprintf("%s%d-%d", runs.SavedPrefix, c.Key.Rank, c.Key.Attempt))
	store, err := staging.OpenStore(dir, 0)
	if err != nil {
		return err
	}
	saved := savedSet{set: request.Set, attempt: c.Key.Attempt, site: site, store: store}
	err = store.Fetch(ctx, request)
	for f, e := range store.Files(ctx, saved.set) {
		if err = errors.Join(err, e); err != nil {
			break
		}
		if f.Mode&wire.ModeDir != 0 || f.Path == staging.RemovedName {
			continue
		}
		if saved.files++; saved.files <= maxNamed {
			saved.names = append(saved.names, f.Path)
		}
	}
	if err == nil {
		err = v.j.checkpoints.Saved(ctx, c.Key, site, store, saved.set)
	}
	if err != nil {
		store.Close()
		return err
	}
	v.j.agent.Library().Add(v.j.jobID, store)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.sets[c.Key.Rank] = append(v.sets[c.Key.Rank], saved)
	return nil
}

// site returns where a rank has saved last; empty: nowhere.
func (v *saves) site(rank uint32) string {
	v.mu.Lock()
	defer v.mu.Unlock()
	if sets := v.sets[rank]; len(sets) > 0 {
		return sets[len(sets)-1].site
	}
	return ""
}

// maxNamed is how many files are named of what a worker goes on from.
const maxNamed = 3

// keep forgets what was saved of a rank but for one set, and returns that.
func (v *saves) keep(rank uint32, root wire.Digest) (saved savedSet) {
	v.mu.Lock()
	defer v.mu.Unlock()
	var kept []savedSet
	for _, one := range v.sets[rank] {
		if one.set.Root == root && len(kept) == 0 {
			kept = append(kept, one)
			continue
		}
		v.j.agent.Library().Remove(v.j.jobID, one.store)
		v.j.wg.Go(func() { one.store.Close() }) // what cannot be removed goes with the run's directory
	}
	if len(kept) == 0 {
		delete(v.sets, rank)
		return saved
	}
	v.sets[rank] = kept
	return kept[0]
}

// close ends the keeping: what workers had saved that are not done goes to their
// directories in the output.
func (v *saves) close() {
	ctx, cancel := context.WithTimeout(context.Background(), saveTime)
	defer cancel()
	v.mu.Lock()
	defer v.mu.Unlock()
	for rank, sets := range v.sets {
		last := sets[len(sets)-1]
		_, err := v.j.sink.sets.Fetch(ctx, staging.Request{
			Job: v.j.jobID, Set: last.set, Holders: []wire.NodeID{v.j.ep.ID()}, Log: v.j.log,
			Whole: func() error { return v.j.live.Clear(rank) },
			Open: func(context.Context, wire.NodeID) (staging.Stream, error) {
				here, there := newPipe()
				go staging.Serve(ctx, there, func(wire.JobID) (staging.Source, error) { return last.store, nil }) //nolint:errcheck // the other end knows
				return here, nil
			},
		}, rank, last.attempt)
		switch {
		case errors.Is(err, staging.ErrSuperseded): // what a later start left is there
		case err != nil:
			v.j.events.Emit(runs.Warned{Text: fmt.Sprintf("what worker %d had saved when it was told to stop is lost: %v", rank, err)})
		default:
			v.j.events.Emit(runs.Warned{Text: fmt.Sprintf("worker %d is not done; what it had saved when it was told to stop is in %s", rank, filepath.Join(v.j.out.Path, runs.WorkerName(int(rank))))})
			for _, name := range []string{staging.RemovedName, watch.MarkerName} {
				v.j.out.Root.Remove(filepath.Join(runs.WorkerName(int(rank)), name)) //nolint:errcheck // most have none
			}
		}
		for _, set := range sets {
			set.store.Close()
		}
	}
	clear(v.sets)
}

// again tells of a start that is not a worker's first, when the one before was told to stop,
// or was lost before that.
func (j *jobRun) again(e core.WorkerChanged) {
	if j.sweep != nil {
		return // its workers have nothing of their own: tasks that were lost run again
	}
	savedAt := j.saves.site(e.Key.Rank)
	saved := j.saves.keep(e.Key.Rank, e.From.Root)
	why := ""
	switch j.lost[e.Key.Rank] {
	case wire.ExitDrained:
		why = "it had saved nothing when it was told to stop"
	case wire.ExitLost:
		why = "the start before was lost with all that it had changed"
	default:
		return
	}
	delete(j.lost, e.Key.Rank)
	if j.checkpoints.Has(e.Key.Rank) {
		return // it is told when its pilot asks for one
	}
	if savedAt != e.Peer.Site && slices.Contains(j.keepData(), savedAt) {
		why = fmt.Sprintf(`what it had saved must not go from site %s to %s (keep_data = "here")`, savedAt, e.Peer.Site)
	}
	text := fmt.Sprintf("start %d: it begins anew, for %s", e.Key.Attempt, why)
	if saved.files > 0 {
		names := strings.Join(saved.names, ", ")
		if n := saved.files - len(saved.names); n > 0 {
			names += fmt.Sprintf(" and %d more", n)
		}
		text = fmt.Sprintf("start %d: it goes on from what it had changed when it was told to stop: %s", e.Key.Attempt, names)
	}
	j.warned(e.Key.Rank, "", text)
}

// pipe is one end of a stream within this process.
type pipe struct {
	*io.PipeReader
	*io.PipeWriter
}

func newPipe() (a, b pipe) {
	ar, bw := io.Pipe()
	br, aw := io.Pipe()
	return pipe{ar, aw}, pipe{br, bw}
}

// Close implements [staging.Stream].
func (p pipe) Close() error { return errors.Join(p.PipeReader.Close(), p.PipeWriter.Close()) }

// CloseWrite implements [staging.Stream].
func (p pipe) CloseWrite() error { return p.PipeWriter.Close() }
