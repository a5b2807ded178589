package staging

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// A Request names a set of files and the nodes to fetch it from.
type Request struct {
	Job     wire.JobID
	Set     Name
	Holders []wire.NodeID // nodes that should have the file set; the nearest comes first, and the node that built the set last
	// Successor, if not nil, returns the node that has taken over from the holders, or zero. It is called when a stream
	// has failed, and must not block. The download then continues from that node, if it has the files.
	Successor func() wire.NodeID
	// Inline are blobs of the set that have arrived in a message, and so need not be downloaded; see [Set.Blobs].
	Inline [][]byte
	// Only, if not nil, selects the files and links to download, by their paths. A selected link also selects its
	// target; see [tree.Reach]. Only does not apply to a [Swarm].
	Only func(path string) bool
	// Open opens a stream for downloading from one of the nodes in Holders. It may be called from several
	// goroutines at once, and must return when its context ends.
	Open func(context.Context, wire.NodeID) (Stream, error)
	// Progress, if not nil, reports how many bytes of file content are present, including those
	// that were present before. For results, holes are not counted. Calls are not concurrent and
	// must not block.
	Progress func(done, total int64)
	Streams  int           // concurrent streams, divided among the nearest holders; 0 means 2. A large download from another site adds more.
	Stall    time.Duration // idle time after which a stream is closed; 0 means 30 s
	Timeout  time.Duration // the download fails if no chunk or manifest arrives for this long; 0 means 2 min
	Log      *slog.Logger  // nil disables logging
}

// FetchOptions are the options of [Store.FetchWith]. The zero value downloads only from the nodes in
// [Request.Holders], within the size limit of the store.
type FetchOptions struct {
	// Swarm, if not nil, downloads from other pilots that need the same files. It is tried before the
	// nodes in [Request.Holders] when the number of missing bytes is at least the field Large.
	Swarm Swarm
	Large int64
	Size  int64 // bytes in the file set's files, if known in advance
	// Room, if not 0, is the free disk space in bytes, and subjects the file set to the size limits for
	// untrusted results: see [ResultRequest.Room].
	Room int64
}

// A Swarm downloads from the other nodes that fetch the same file set, as BitTorrent does. It puts the
// chunks and manifests that it gets into the store. Its methods are called from one goroutine.
type Swarm interface {
	// Enter starts searching for other nodes that download the same files, and does not block. If it was
	// not called, the other methods start the search.
	Enter()
	// Lists downloads the manifests and lists of modification times with the given digests into the store.
	Lists(ctx context.Context, digests []wire.Digest)
	// Listed records that the store has the manifests and lists of modification times with the given
	// digests, so that they can be served to peers.
	Listed(digests []wire.Digest)
	// Chunks downloads the content of the files from peers into the store. They must have been passed to
	// the store's Expect method. Their total size is size bytes.
	Chunks(ctx context.Context, files iter.Seq[*wire.File], size int64)
	// Seed is called instead of Chunks when the store already has all the files, and offers them to peers.
	// It does not block, and iterates over the files later.
	Seed(files iter.Seq[*wire.File], size int64)
	// Leave ends the exchange of files with peers. It is called when the download has failed.
	Leave()
}

// listPart sets the size above which a manifest is downloaded from other pilots: [FetchOptions.Large]
// divided by listPart. The files of a manifest are many times larger than the manifest itself.
const listPart = 16

// DefaultTimeout is the default of [Request.Timeout].
const DefaultTimeout = 2 * time.Minute

func (r *Request) validate() error {
	if r.Open == nil || len(r.Holders) == 0 {
		return errors.New("no node is known to have the files")
	}

	if r.Streams <= 0 {
		r.Streams = 2
	}
	if r.Stall <= 0 {
		r.Stall = 30 * time.Second
	}
	if r.Timeout <= 0 {
		r.Timeout = DefaultTimeout
	}
	if r.Log == nil {
		r.Log = slog.New(slog.DiscardHandler)
	}
	return nil
}

// selects reports whether an entry is to be downloaded. Linked is the reach of [Request.Only]. With that filter, a
// directory is selected only if a link needs it.
func (r *Request) selects(f *wire.File, linked *tree.Reach) bool {
	if r.Only == nil || linked.Has(f.Path) {
		return true
	}
	return f.Mode&wire.ModeDir == 0 && r.Only(f.Path)
}

// A callKey identifies the download of one file set for one job. Several workers may wait for the same
// download.
type callKey struct {
	job wire.JobID
	set Name
}

// A call is a download of a file set that is in progress, shared by all callers that wait for it.
type call struct {
	done     chan struct{}
	cancel   context.CancelFunc
	waiters  int // guarded by Store.mu
	mu       sync.Mutex
	progress []func(done, total int64)
	err      error
}

func (c *call) report(done, total int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.progress {
		f(done, total)
	}
}

// Fetch downloads the manifests of a file set and every chunk that the store lacks, and verifies each. If a
// stream breaks, or a node does not respond or lacks the data, Fetch tries the next node in r.Holders. A
// node that sends corrupt data is not used again. Downloaded data remains in the store, so a later call
// resumes. Concurrent calls for the same job and set share the first call's download.
//
// The error matches [ErrFull] if the store or its disk is full.
func (s *Store) Fetch(ctx context.Context, r Request) error {
	return s.FetchWith(ctx, r, FetchOptions{})
}

// FetchWith is like [Store.Fetch], with options.
func (s *Store) FetchWith(ctx context.Context, r Request, opts FetchOptions) error {
	if err := r.validate(); err != nil {
		return fmt.Errorf("download files: %w", err)
	}

	key := callKey{r.Job, r.Set}
	s.mu.Lock()
	c := s.calls[key]
	if c == nil {
		c = &call{done: make(chan struct{})}
		var callCtx context.Context
		callCtx, c.cancel = context.WithCancel(context.WithoutCancel(ctx))
		s.calls[key] = c
		go func() { // the last waiter to give up cancels this goroutine and waits for it
			defer close(c.done)
			defer c.cancel()
			c.err = s.fetchShared(callCtx, r, opts, c.report)
			if c.err != nil && opts.Swarm != nil {
				opts.Swarm.Leave()
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.calls[key] == c {
				delete(s.calls, key)
			}
		}()
	}
	c.waiters++
	s.mu.Unlock()

	if r.Progress != nil {
		c.mu.Lock()
		c.progress = append(c.progress, r.Progress)
		c.mu.Unlock()
	}

	select {
	case <-c.done:
	case <-ctx.Done():
		s.mu.Lock()
		c.waiters--
		last := c.waiters == 0
		if last && s.calls[key] == c {
			delete(s.calls, key)
		}
		s.mu.Unlock()
		if last {
			c.cancel()
			<-c.done
		}
		return fmt.Errorf("download files: %w", context.Cause(ctx))
	}

	if c.err != nil {
		return fmt.Errorf("download files: %w", c.err)
	}
	return nil
}

// internalPrefix begins the names of the files that the launcher adds to a file set: arguments, environment
// variables, standard input. They may contain secrets, and never outlive their job.
const internalPrefix = ".zorilla-"

func isInternal(path string) bool { return strings.HasPrefix(path, internalPrefix) }

// fetch downloads a file set one manifest at a time, each followed by the content of the files that it
// lists.
func (s *Store) fetch(ctx context.Context, r Request, opts FetchOptions, report func(done, total int64)) error {
	f := newFetcher(&r)
	defer f.close()
	if opts.Swarm != nil && opts.Size >= opts.Large {
		opts.Swarm.Enter() // search for peers while the manifests download
	}

	l, err := openInputs(ctx, r.Set, func(ctx context.Context, digests ...wire.Digest) ([][]byte, error) {
		return s.fetchLists(ctx, f, opts, digests)
	})
	if err != nil {
		return err
	}
	if opts.Swarm == nil || (l.bytes() < opts.Large && !f.largeManifests) {
		return s.fetchFiles(ctx, f, l, opts.Room, report)
	}

	missing, err := s.expectAll(ctx, r.Job, *l)
	if err != nil {
		return err
	}
	files := func(yield func(*wire.File) bool) {
		for f, err := range s.Files(context.WithoutCancel(ctx), r.Set) {
			// Stop silently on an error, because the next reader of the file set gets the same error.
			if err != nil || !yield(f) {
				return
			}
		}
	}

	if missing >= opts.Large {
		opts.Swarm.Chunks(ctx, files, l.bytes())
		return s.fetchFiles(ctx, f, l, opts.Room, report)
	}
	if err = s.fetchFiles(ctx, f, l, opts.Room, report); err == nil {
		opts.Swarm.Seed(files, l.bytes())
	}
	return err
}

// fetchFiles downloads the chunks of the listed files that the store lacks, from the nodes in
// [Request.Holders].
func (s *Store) fetchFiles(ctx context.Context, f *fetcher, l *listing, room int64, report func(done, total int64)) error {
	r := f.r
	total := l.bytes()

	var mu sync.Mutex
	var done int64
	var limits *budget // limits on the number and size of the files if they are untrusted results; otherwise nil
	if room > 0 {
		limits = new(budget)
		// The empty path skips the check for free inodes, because a store does not need one for each
		// entry.
		if err := limits.open(l, "", room); err != nil {
			return err
		}
	}

	linked, err := l.reach(ctx, r.Only)
	if err != nil {
		return err
	}

	for {
		next, err := l.next(ctx)
		if err != nil || next == nil {
			return err
		}

		bytes := make(map[wire.Digest]int64) // bytes of file content that each missing chunk provides
		var missing []wire.Chunk
		for i := range next.files {
			file := &next.files[i]
			if !r.selects(file, linked) {
				continue
			}
			if limits != nil {
				if err := limits.take(file, false); err != nil {
					return fmt.Errorf("%.200q: %w", file.Path, err)
				}
			}
			lacks, err := s.Expect(ctx, r.Job, file, isInternal(file.Path))
			if err != nil {
				return err
			}
			done += file.Size
			for _, c := range lacks {
				if _, wanted := bytes[c.Digest]; !wanted {
					missing = append(missing, c)
				}
				n := min(int64(c.Size), file.Size) // the chunk may be shared with other files
				bytes[c.Digest] += n
				done -= n
			}
		}

		report(done, total)
		err = f.get(ctx, missing, func(c wire.Chunk, data []byte) error {
			if err := s.Put(r.Job, c.Digest, data); err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			done += bytes[c.Digest]
			report(done, total)
			return nil
		})
		if err != nil {
			return err
		}
	}
}

// expectAll prepares the store to receive all files that l lists, and returns the number of bytes that the
// store lacks.
func (s *Store) expectAll(ctx context.Context, job wire.JobID, l listing) (missing int64, err error) {
	for {
		next, err := l.next(ctx)
		if err != nil || next == nil {
			return missing, err
		}
		for i := range next.files {
			lacks, err := s.Expect(ctx, job, &next.files[i], isInternal(next.files[i].Path))
			if err != nil {
				return 0, err
			}
			for _, c := range lacks {
				missing += min(int64(c.Size), next.files[i].Size)
			}
		}
	}
}

// lists reads the manifests and lists of modification times with the given digests from the store.
func (s *Store) lists(ctx context.Context, digests ...wire.Digest) ([][]byte, error) {
	blobs := make([][]byte, len(digests))
	for i, d := range digests {
		var err error
		if blobs[i], err = s.Blob(ctx, d, nil); err != nil {
			return nil, fmt.Errorf("manifest %s: %w", d, err)
		}
	}
	return blobs, nil
}

// fetchLists returns the manifests and lists of modification times with the given digests. It first
// downloads those that the store lacks.
func (s *Store) fetchLists(ctx context.Context, f *fetcher, opts FetchOptions, digests []wire.Digest) ([][]byte, error) {
	r := f.r
	missing := slices.Clone(digests)
	lacks := func() bool {
		missing = slices.DeleteFunc(missing, func(d wire.Digest) bool { return s.Hold(r.Job, d) })
		return len(missing) > 0
	}
	put := func(c wire.Chunk, data []byte) error { return s.Put(r.Job, c.Digest, data) }

	// Ask a node that has the whole file set first, with a size limit, because only it knows whether the
	// manifests are large.
	if opts.Swarm != nil && !f.largeManifests && lacks() {
		f.maxBlobSize = uint32(min(opts.Large/listPart+1, wire.MaxManifest))
		err := f.get(ctx, unsized(missing), put)
		f.maxBlobSize = 0
		if err != nil {
			return nil, err
		}
	}

	if opts.Swarm != nil && lacks() {
		f.largeManifests = true
		opts.Swarm.Lists(ctx, missing)
	}
	if lacks() {
		if err := f.get(ctx, unsized(missing), put); err != nil {
			return nil, err
		}
	}

	if opts.Swarm != nil {
		opts.Swarm.Listed(digests)
	}
	return s.lists(ctx, digests...)
}
