package executor

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

// fileSets holds the input files of a pilot's jobs. It stores the sets fetched for a job, and serves them
// to other nodes, until the job is dropped.
type fileSets struct {
	store   *staging.Store
	dir     string // the prefix of the directory of each [jobInputs]
	library *staging.Library
	open    func(ctx context.Context, holder wire.NodeID) (staging.Stream, error)
	source  func(wire.JobID) wire.NodeID // returns the Source of a job's latest [core.PrimaryChange], or zero
	timeout time.Duration                // see [staging.Request]
	site    string
	join    func(context.Context, swarm.Config) *swarm.Member
	log     *slog.Logger
	purges  purgeLog

	mu       sync.Mutex
	jobs     map[wire.JobID]*jobFiles
	removing map[wire.JobID]chan struct{} // dropped jobs whose files are being removed; closed after the removal
}

// jobFiles holds the files of one job, from its first fetch until it is dropped. A dropped job may return
// later, and then gets a new jobFiles.
type jobFiles struct {
	ctx             context.Context // context of the job's fetches
	cancel          context.CancelFunc
	fetching        sync.WaitGroup
	previousRemoved <-chan struct{} // closed when the job's earlier files are removed; nil if there were none
	dropped         bool
	cacheInputs     sync.Once             // ensures that only the job's first file set, its inputs, is cached; the inputs of tasks are of no use to other runs
	holders         []wire.NodeID         // nodes that have the files, according to the first fetch
	sets            map[staging.Name]bool // file sets that have been fetched
	inputs          map[staging.Name]*jobInputs
	purged          []*jobInputs // replaced in inputs, but perhaps still in use
}

// expect registers a fetch and returns a function that performs it. The function fails if the job has been
// dropped in the meantime.
func (s *fileSets) expect(ctx context.Context, f core.Fetch) (fetch func() error) {
	return s.expectOver(ctx, f, s.open)
}

// An opener opens a stream for downloading files from the node holder.
type opener = func(ctx context.Context, holder wire.NodeID) (staging.Stream, error)

// errNewPrimary ends the download of a file set that the job's previous primary has built on request.
var errNewPrimary = errors.New("another node has taken over the job")

// openUnless returns an opener that fails the download with errNewPrimary once replaced returns true. A stream that
// still works is not interrupted.
func (s *fileSets) openUnless(replaced func() bool) opener {
	return func(ctx context.Context, holder wire.NodeID) (staging.Stream, error) {
		if replaced() {
			return nil, staging.Fatal(errNewPrimary)
		}
		return s.open(ctx, holder)
	}
}

// expectOver is like expect, but opens its streams with open.
func (s *fileSets) expectOver(ctx context.Context, f core.Fetch, open opener) (fetch func() error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.jobs == nil {
		s.jobs = make(map[wire.JobID]*jobFiles)
	}

	j := s.jobs[f.Job]
	if j == nil {
		j = &jobFiles{previousRemoved: s.removing[f.Job], sets: make(map[staging.Name]bool), inputs: make(map[staging.Name]*jobInputs), holders: f.From}
		j.ctx, j.cancel = context.WithCancel(ctx)
		s.jobs[f.Job] = j
	}
	j.fetching.Add(1)

	return func() error {
		defer j.fetching.Done()
		return s.fetch(j, f, open)
	}
}

func (s *fileSets) fetch(j *jobFiles, f core.Fetch, open opener) error {
	if j.previousRemoved != nil {
		select {
		case <-j.previousRemoved:
		case <-j.ctx.Done():
			return j.ctx.Err()
		}
	}

	set := staging.Name{Root: f.Root, Times: f.Times}
	request := staging.Request{Job: f.Job, Set: set, Holders: f.From, Open: open, Timeout: s.timeout, Log: s.log}

	// Without this, the workers would wait for a killed launcher until the timeout. See TestAttachDuringDownload.
	request.Successor = func() wire.NodeID { return s.source(f.Job) }

	opts := staging.FetchOptions{Large: f.Swarm, Size: f.Size}
	if f.Swarm > 0 && len(f.From) > 0 {
		// The pilot also serves the files to other pilots, until the job is dropped.
		opts.Swarm = s.join(j.ctx, swarm.Config{Job: f.Job, Root: f.Root, Store: s.store, Origin: f.From[len(f.From)-1], Site: s.site, Go: j.fetching.Go})
	}

	if err := s.store.FetchWith(j.ctx, request, opts); err != nil {
		return err
	}
	j.cacheInputs.Do(func() { s.addToCache(f.Job) })

	s.mu.Lock()
	defer s.mu.Unlock()
	if j.dropped {
		return context.Canceled
	}
	if len(j.sets) == 0 {
		s.library.Add(f.Job, s.store.Of(f.Job))
	}
	j.sets[set] = true
	return nil
}

// addToCache adds the files that have been fetched for a job to the host's file cache, if it has one.
func (s *fileSets) addToCache(job wire.JobID) {
	if err := s.store.AddToCache(job); err != nil {
		s.log.Warn("cannot add files to the file cache", "error", err)
	}
}

// holders returns the nodes that have the files of a job.
func (s *fileSets) holders(job wire.JobID) []wire.NodeID {
	s.mu.Lock()
	defer s.mu.Unlock()
	if j := s.jobs[job]; j != nil {
		return j.holders
	}
	return nil
}

// inputsOf returns the shared state of a job's input files, which must have been fetched. The set is zero for a job
// without files. After a purge of the files it returns a new state.
func (s *fileSets) inputsOf(job wire.JobID, set staging.Name) (*jobInputs, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	j := s.jobs[job]
	if j != nil && j.inputs[set] != nil {
		if !j.inputs[set].isPurged() {
			return j.inputs[set], nil
		}
		s.purges.note()
		j.purged = append(j.purged, j.inputs[set])
	}
	if !set.Root.IsZero() && (j == nil || !j.sets[set]) {
		return nil, errors.New("the job's input files are missing on this host")
	}

	in := &jobInputs{
		files: &staging.Inputs{Store: s.store, Job: job, Set: set, RenewedAt: s.purges.renewedAt()},
		dir:   s.newDir(),
		pacer: copyPacer{turns: newTurns()},

		lowerDir: filepath.Join(filepath.Dir(s.dir), "l"+rand.Text()[:6]),
	}
	if j != nil {
		j.inputs[set] = in
	}
	return in, nil
}

// newDir returns an unused path for a directory with inputs.
func (s *fileSets) newDir() string { return s.dir + "-" + rand.Text()[:8] }

// allInputs returns the job's present and purged inputs.
func (j *jobFiles) allInputs() []*jobInputs {
	return slices.AppendSeq(slices.Clone(j.purged), maps.Values(j.inputs))
}

// drop unregisters a job's files immediately. It returns a function that removes them from the disk, which
// may be slow, or nil if the job has no files.
func (s *fileSets) drop(job wire.JobID) (remove func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.library.Drop(job)
	j := s.jobs[job]
	if j == nil {
		return nil
	}

	delete(s.jobs, job)
	j.dropped = true
	j.cancel()

	gone := make(chan struct{})
	if s.removing == nil {
		s.removing = make(map[wire.JobID]chan struct{})
	}
	s.removing[job] = gone

	return func() {
		j.fetching.Wait() // a running fetch could add files after the removal
		var err error
		for _, in := range j.allInputs() {
			err = errors.Join(err, in.close())
		}
		if err := errors.Join(err, s.store.Drop(job)); err != nil {
			s.log.Warn("cannot remove input files", "job", job.Short(), "error", err)
		}

		s.mu.Lock()
		defer s.mu.Unlock()
		close(gone)
		if s.removing[job] == gone {
			delete(s.removing, job)
		}
	}
}

// close removes the files of all jobs.
func (s *fileSets) close() (err error) {
	s.mu.Lock()
	var inputs []*jobInputs
	for _, j := range s.jobs {
		inputs = append(inputs, j.allInputs()...)
	}
	s.mu.Unlock()

	for _, in := range inputs {
		err = errors.Join(err, in.close())
	}
	return errors.Join(err, s.store.Close())
}
