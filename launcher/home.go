package launcher

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/launcher/words"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/job"
	"github.com/zorilla-grid/zorilla/pilot/worker"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// warned tells a warning about a worker: the first of its text at once, how
// many others there were at the end. It is the loop's own.
func (j *jobRun) warned(rank uint32, site, text string) {
	if j.warnings == nil {
		j.warnings = make(map[string]int)
	}
	j.warnings[text]++
	if j.warnings[text] == 1 {
		j.events.Emit(runs.Warned{Site: site, Text: fmt.Sprintf("worker %d: %s", rank, text)})
	}
}

// countWarnings tells of the warnings that were held back. The loop has ended.
func (j *jobRun) countWarnings() {
	for _, text := range slices.Sorted(maps.Keys(j.warnings)) {
		if n := j.warnings[text] - 1; n > 0 {
			j.events.Emit(runs.Warned{Text: fmt.Sprintf("%d more %s: %s", n, words.Plural(n, "worker"), text)})
		}
	}
}

// shunned tells of a pilot on which workers of the job do not start.
func (j *jobRun) shunned(e core.PilotShunned) {
	j.demand.Shun(e.Peer, e.Reason)
	j.events.Emit(runs.Warned{Site: e.Peer.Site, Text: fmt.Sprintf("%s gets no more workers: %s", e.Peer.Name, e.Reason)})
}

// dispersed tells that slots were held in vain.
func (j *jobRun) dispersed(e core.GangDispersed) {
	j.events.Emit(runs.Warned{Text: fmt.Sprintf("%d of %d workers had slots for %v and the others had none (--gang-wait): the slots are free for others for %v",
		e.Held, e.Held+e.Missing, e.Waited.Round(time.Second), e.Pause.Round(time.Second))})
}

// worker takes what happened to a worker of the job, and tells it.
func (j *jobRun) worker(e core.WorkerChanged) {
	switch e.Change {
	case job.Kept:
		j.sink.kept(e.Key, e.Peer)
		j.warned(e.Key.Rank, e.Peer.Site, "its pilot had to leave before everything was home: the rest waits on the head node, and comes from there")
		return
	case job.Granted:
		if !e.From.Root.IsZero() {
			if err := j.out.SetAside(int(e.Key.Rank), e.Key.Attempt-1); err != nil {
				j.log.Warn("output of an earlier start", "rank", e.Key.Rank, "error", err)
			}
		}
		j.sink.grant(e.Key, e.Peer)
		if e.Key.Attempt > 1 {
			j.again(e)
		}
		j.demand.Granted()
	case job.Lost:
		j.lost[e.Key.Rank] = e.Result.Exit.Reason
	case job.Done:
		j.saves.keep(e.Key.Rank, wire.Digest{})
		if j.sweep == nil && e.Result.Exit.OK() {
			j.checkpoints.Done(e.Key.Rank)
		}
	case job.Exited:
		for _, text := range e.Result.Warnings {
			j.warned(e.Key.Rank, e.Peer.Site, text)
		}
	}
	j.demand.Worker(e.Key.Rank, e.Change)
	if e.Change.Final() {
		j.stayed(e)
	}
	var away *runs.Away
	if e.Reason != "" && (e.Change == job.Done || e.Place != "") {
		away = j.away(e)
		j.events.Emit(runs.Warned{Site: e.Peer.Site, Text: fmt.Sprintf("worker %d: not all that it left is here: %v", e.Key.Rank, away)})
	}
	w := runs.WorkerChanged{
		GoesOn:  !e.From.Root.IsZero(),
		Away:    away,
		Rank:    int(e.Key.Rank),
		Attempt: int(e.Key.Attempt),
		Site:    e.Peer.Site,
		Host:    e.Peer.Name,
		State:   e.Change.String(),
		Reason:  e.Reason,
	}
	if e.Change == job.Failed {
		w.State = "stopped"
	}
	if e.Peer.Role == wire.RoleHub {
		w.Host = "" // it ran elsewhere, which was told
	} else if !e.Peer.ID.IsZero() {
		w.Node = e.Peer.ID.String()
	}
	if x := e.Result.Exit; e.Change >= job.Exited && x.Reason == wire.ExitProgram {
		code := int(x.Code)
		if x.Signal != 0 {
			code = 128 + int(x.Signal)
			w.Signal = signalName(int(x.Signal))
		}
		w.Exit = &code
	}
	if e.Change >= job.Exited {
		w.Memory = e.Result.Memory
	}
	if w.Reason == "" && e.Change >= job.Exited {
		w.Reason = e.Result.Exit.Text
	}
	j.events.Emit(w)
}

// outputs brings home what workers print and leave behind, from the pilot
// that a rank's newest attempt was granted to and from nobody else.
type outputs struct {
	j    *jobRun
	sink *spool.Sink
	sets *staging.Results
	home *homeFault
	seen staging.Seen
	// fetching has a semaphore for each site, by its name: one that is cut off holds up no other.
	fetching sync.Map

	mu      sync.Mutex
	granted map[uint32]grantee             // by rank
	waiting map[*collection]struct{}       // collections under way
	streams map[*transport.Stream]struct{} // outputs coming in
	bytes   int64                          // of the files that came, or are coming
	senders int                            // workers that they are of
	arrived map[uint32]*staging.Arrived    // what is said of the files of each rank's newest attempt
	told    map[string]bool                // why output cannot be written here
	stays   map[wire.Key]staying           // what the ledger has of results that are to stay
	hubs    map[wire.NodeID]wire.Peer      // that have what workers left
}

type grantee struct {
	attempt uint32
	node    wire.NodeID
	site    string
}

type collection struct {
	key    wire.Key
	node   wire.NodeID // that has what is to come; under outputs.mu
	cancel context.CancelCauseFunc
}

func newOutputs(j *jobRun) *outputs {
	o := &outputs{j: j, arrived: make(map[uint32]*staging.Arrived), told: make(map[string]bool), stays: make(map[wire.Key]staying), hubs: make(map[wire.NodeID]wire.Peer), granted: make(map[uint32]grantee), waiting: make(map[*collection]struct{}), streams: make(map[*transport.Stream]struct{})}
	o.home = &homeFault{events: j.events, dir: j.out.Path, gone: j.out.Removed, leave: make(chan struct{})}
	o.sets = staging.NewResults(j.out.Root)
	o.sink = spool.NewSink(j.jobID, j.out.Root, spool.SinkOptions{
		Tee: func(out wire.Output, p []byte) {
			j.events.Output(runs.OutputWritten{Rank: int(out.Rank), Attempt: int(out.Attempt), Stream: streamName(out.FD), Data: p})
		},
		Failed: func(rank uint32, fd uint8, err error) {
			if j.out.Removed() {
				return // which is told elsewhere
			}
			o.mu.Lock()
			defer o.mu.Unlock()
			if why := diskReason(err); !o.told[why] {
				o.told[why] = true
				j.events.Emit(runs.Warned{Text: fmt.Sprintf("the %s of worker %d cannot be written: %s; it waits where it is, as that of others will", streamName(fd), rank, why)})
			}
		},
		Log: j.log,
	})
	return o
}

func streamName(fd uint8) string {
	if fd == 2 {
		return "stderr"
	}
	return "stdout"
}

// grant makes an attempt its rank's newest.
func (o *outputs) grant(key wire.Key, pilot wire.Peer) {
	o.mu.Lock()
	o.granted[key.Rank] = grantee{key.Attempt, pilot.ID, pilot.Site}
	o.mu.Unlock()
	if err := o.sink.Advance(key.Rank, key.Attempt); err != nil {
		o.j.log.Warn("output of an older attempt", "rank", key.Rank, "error", err)
	}
}

// kept notes that a hub has what an attempt left, because its pilot had to leave: the rest
// comes from there.
func (o *outputs) kept(key wire.Key, hub wire.Peer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.hubs[hub.ID] = hub
	if g := o.granted[key.Rank]; g.attempt == key.Attempt {
		o.granted[key.Rank] = grantee{key.Attempt, hub.ID, g.site}
	}
	for w := range o.waiting {
		if w.key == key {
			w.node = hub.ID
		}
	}
}

// siteOf returns the site of a rank's newest attempt.
func (o *outputs) siteOf(rank uint32) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.granted[rank].site
}

// holder returns who has what a collection is for.
func (o *outputs) holder(w *collection) wire.NodeID {
	o.mu.Lock()
	defer o.mu.Unlock()
	return w.node
}

// has returns the pilot, or the hub, that has what a rank's newest attempt left.
func (o *outputs) has(key wire.Key) wire.Peer {
	o.mu.Lock()
	id := o.granted[key.Rank].node
	hub, ok := o.hubs[id]
	o.mu.Unlock()
	if ok {
		return hub
	}
	return o.j.supply.Peer(id)
}

// serve takes one output stream.
func (o *outputs) serve(ctx context.Context, st *transport.Stream, out wire.Output) {
	o.mu.Lock()
	g, ok := o.granted[out.Rank]
	o.streams[st] = struct{}{}
	o.mu.Unlock()
	defer func() {
		o.mu.Lock()
		delete(o.streams, st)
		o.mu.Unlock()
	}()
	if !ok || g.attempt < out.Attempt || g.attempt == out.Attempt && g.node != st.Peer().ID {
		o.j.log.Warn("output refused", "rank", out.Rank, "attempt", out.Attempt, "peer", st.Peer().ID.Short())
		st.Reset()
		return
	}
	if err := o.sink.Accept(ctx, st, out); err != nil && ctx.Err() == nil {
		o.j.log.Debug("output stream ended", "rank", out.Rank, "fd", out.FD, "error", err)
		st.Reset()
	}
}

// Why a collection is given up.
var (
	errNodeGone = errors.New("its node is gone")
	errOver     = errors.New("the run was ended before all had come")
)

// collect waits for the bytes of both streams and fetches the files.
func (o *outputs) collect(ctx context.Context, c core.Collect) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	w := &collection{c.Key, c.Node, cancel}
	defer func() {
		if err != nil && context.Cause(ctx) == errOver {
			err = o.j.willStay(c, errOver)
		}
	}()
	o.mu.Lock()
	o.waiting[w] = struct{}{}
	o.mu.Unlock()
	defer func() {
		o.mu.Lock()
		delete(o.waiting, w)
		o.mu.Unlock()
	}()

	key := wire.Output{Job: c.Key.Job, Rank: c.Key.Rank, Attempt: c.Key.Attempt}
	for fd, size := range map[uint8]int64{1: c.Result.Stdout, 2: c.Result.Stderr} {
		key.FD = fd
		if err := o.printed(ctx, c, key, size); err != nil {
			return err
		}
	}
	if err := o.files(ctx, c, w); err != nil {
		return err
	}
	if n := c.Result.Missing; n > 0 {
		return o.j.willStay(c, fmt.Errorf("%d of its files cannot be sent", n))
	}
	return nil
}

// printed waits until what a worker printed is in its file. While this machine cannot
// make that, the rest waits at the pilot.
func (o *outputs) printed(ctx context.Context, c core.Collect, key wire.Output, size int64) error {
	for pause := homeFirst; ; pause = min(2*pause, homeMost) {
		err := o.sink.Wait(ctx, key, size)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil || !errors.Is(err, staging.ErrHome):
			return fmt.Errorf("%s: %w", streamName(key.FD), errors.Join(err, context.Cause(ctx)))
		case !o.home.wait(ctx, err, 0, pause) && ctx.Err() == nil:
			return o.j.willStay(c, fmt.Errorf("it could not be written here: %s", diskReason(err)))
		}
	}
}

// muchOutput is how many bytes of files come home before the user is told.
const muchOutput = 10e9

// announce tells once that much is about to come home.
func (o *outputs) announce(size int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	before := o.bytes
	o.bytes += size
	o.senders++
	if before <= muchOutput && o.bytes > muchOutput {
		o.j.events.Emit(runs.Warned{Text: fmt.Sprintf("%s of files come home now, of %d %s; --output GLOB brings fewer",
			words.FormatSize(o.bytes), o.senders, words.Plural(o.senders, "worker"))})
	}
}

// maxFetching is how many workers of a site have their files fetched at once.
const maxFetching = 64

// files fetches the files that a worker left. While this machine cannot take them
// they wait at the pilot.
func (o *outputs) files(ctx context.Context, c core.Collect, w *collection) error {
	site, _ := o.fetching.LoadOrStore(o.siteOf(c.Key.Rank), semaphore.NewWeighted(maxFetching))
	if err := site.(*semaphore.Weighted).Acquire(ctx, 1); err != nil {
		return fmt.Errorf("output files: %w", context.Cause(ctx))
	}
	defer site.(*semaphore.Weighted).Release(1)
	o.j.live.Ended(c.Key.Rank)
	missing := int64(-1)
	request := staging.Request{
		Job:     c.Key.Job,
		Set:     staging.Name{Root: c.Result.Root, Times: c.Result.Times},
		Holders: []wire.NodeID{c.Node},
		Open: func(ctx context.Context, _ wire.NodeID) (staging.Stream, error) {
			return o.j.ep.OpenStream(ctx, o.holder(w), wire.StreamFetch)
		},
		Progress: func(done, total int64) {
			if missing < 0 {
				o.announce(total)
			}
			missing = total - done
		},
		Whole:  func() error { return o.j.live.Clear(c.Key.Rank) },
		Wanted: o.j.job.Outputs,
		Seen:   &o.seen,
		Place:  func(name string) string { return filepath.Join(o.j.out.Path, runs.WorkerName(int(c.Key.Rank)), name) },
		Log:    o.j.log,
	}
	for pause := homeFirst; ; pause = min(2*pause, homeMost) {
		request.Room = o.room()
		from := o.holder(w)
		var err error
		if c.Save {
			err = o.j.saves.fetch(ctx, c, request)
		} else {
			var files *staging.Arrived
			if files, err = o.sets.Fetch(ctx, request, c.Key.Rank, c.Key.Attempt); err == nil {
				o.mu.Lock()
				o.arrived[c.Key.Rank] = files
				o.mu.Unlock()
				o.j.live.Placed(c.Key.Rank)
			}
		}
		switch {
		case err == nil:
			o.home.over()
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("output files: %w", errors.Join(err, context.Cause(ctx)))
		case from != o.holder(w): // meanwhile its pilot has left
		case !errors.Is(err, staging.ErrHome):
			o.j.events.Emit(runs.Warned{Text: fmt.Sprintf("output files of worker %d: %v", c.Key.Rank, err)})
			return fmt.Errorf("output files: %w", err)
		case !o.home.wait(ctx, err, missing, pause) && ctx.Err() == nil:
			return o.j.willStay(c, fmt.Errorf("it could not be written here: %s", diskReason(err)))
		}
	}
}

// room returns how many bytes this machine can take; 0 when it does not say.
func (o *outputs) room() int64 {
	free, err := worker.DiskFree(o.j.out.Path)
	if err != nil {
		return 0
	}
	return max(free, 1)
}

// moved has a node send its outputs anew, from where they are, because there is
// a better path to it now.
func (o *outputs) moved(node wire.NodeID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for st := range o.streams {
		if st.Peer().ID == node {
			st.Reset()
		}
	}
}

// stay leaves where it is what has not come yet.
func (o *outputs) stay() {
	if s := o.j.sweep; s != nil {
		s.stopTaking(errOver)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for w := range o.waiting {
		w.cancel(errOver)
	}
}

// lost gives up what was to be collected from a node.
func (o *outputs) lost(node wire.NodeID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for w := range o.waiting {
		if w.node == node {
			w.cancel(errNodeGone)
		}
	}
}

func (o *outputs) close() {
	o.sink.Close()
	if err := o.sets.Close(); err != nil {
		o.j.log.Warn("half a result is left", "error", err)
	}
}
