package record

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/filelock"
)

// pollsName is the subdirectory of the state directory that caches the answers of batch schedulers.
const pollsName = "polls"

// Limits on the cached answers of batch schedulers.
const (
	maxPoll       = 16 << 20       // maximum size of one answer in bytes
	pollRetention = 24 * time.Hour // age at which an unused answer is deleted
	freshPoll     = time.Second    // maximum age of an answer once Refresh has been called
)

// A PollStore caches the answers of batch schedulers for all runs of the user on this machine. Together
// these runs poll a scheduler no more often than one of them would. PollStore implements [gat.Polls] with
// one file of mode 0600 for each query, which is locked while the query runs.
type PollStore struct {
	dir string

	mu       sync.Mutex
	since    time.Time       // answers older than this are not used
	hurried  bool            // Refresh has been called
	fallback map[string]poll // answers cached in memory, by query, if their file cannot be written
}

// poll is the header of a batch scheduler's cached answer. In the file, the answer's bytes follow it.
type poll struct {
	V       int       `json:"v"`
	Queried time.Time `json:"queried"`
	Size    int       `json:"size"`            // size of the answer in bytes
	Error   string    `json:"error,omitempty"` // set if the query failed
	Class   gat.Class `json:"class,omitempty"` // class of the error

	answer []byte
}

// Polls opens the cache of batch scheduler answers and deletes its expired entries.
func (s *State) Polls() (*PollStore, error) {
	dir := filepath.Join(filepath.Dir(s.dir), pollsName)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("state directory: %w", err)
	}
	if err := checkPrivate(dir); err != nil {
		return nil, fmt.Errorf("state directory %w", err)
	}
	list, _ := os.ReadDir(dir)
	for _, e := range list {
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > pollRetention {
			os.Remove(filepath.Join(dir, e.Name()))
		}
	}
	return &PollStore{dir: dir, fallback: make(map[string]poll)}, nil
}

// Expire invalidates all cached answers of schedulers, including those of queries in progress.
func (s *PollStore) Expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = time.Now()
}

// Refresh is like Expire, and also caches later answers for only a second. Call it after a change, such as
// cancelling a job, that the next answers must reflect.
func (s *PollStore) Refresh() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = time.Now()
	s.hurried = true
}

// Poll implements [gat.Polls].
func (s *PollStore) Poll(ctx context.Context, key string, every time.Duration, ask func(context.Context) ([]byte, error)) ([]byte, time.Time, error) {
	sum := sha256.Sum256([]byte(key))
	name := filepath.Join(s.dir, hex.EncodeToString(sum[:16]))
	lock, err := filelock.WaitPath(ctx, name+".lock", filelock.Exclusive)
	defer filelock.Release(lock)
	if ctx.Err() != nil {
		return nil, time.Time{}, ctx.Err()
	}

	var f *os.File // remains nil if the state directory is unusable, and answers are then stored in memory
	if err == nil {
		f, _ = os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
		defer f.Close()
	}

	p := s.load(f, key)
	if s.fresh(p, every) {
		return p.result()
	}

	p = poll{V: 1, Queried: time.Now()}
	p.answer, err = ask(ctx)
	if err != nil && ctx.Err() != nil {
		return nil, p.Queried, err // do not cache a cancellation as the scheduler's answer
	}
	p.Size = len(p.answer)
	if err != nil {
		p.Error = err.Error()
		p.Size = 0
		p.answer = nil
		p.Class = gat.ClassOf(err)
	}

	s.store(f, key, p)
	return p.answer, p.Queried, err
}

// result returns the results of Poll for a cached answer.
func (p poll) result() ([]byte, time.Time, error) {
	if p.Error != "" {
		return nil, p.Queried, &gat.Error{Class: p.Class, Err: errors.New(p.Error)}
	}
	return p.answer, p.Queried, nil
}

// fresh reports whether a cached answer is recent enough to use.
func (s *PollStore) fresh(p poll, every time.Duration) bool {
	s.mu.Lock()
	since := s.since
	hurried := s.hurried
	s.mu.Unlock()
	if p.Queried.Before(since) {
		return false
	}
	if hurried {
		every = min(every, freshPoll)
	}
	age := time.Since(p.Queried)
	return p.V == 1 && age >= 0 && age < every
}

// load reads a cached answer. It returns the zero value if the file is invalid.
func (s *PollStore) load(f *os.File, key string) (p poll) {
	if f == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.fallback[key]
	}

	r := bufio.NewReader(io.LimitReader(f, maxPoll+4096))
	line, err := r.ReadBytes('\n')
	if err != nil || json.Unmarshal(line, &p) != nil {
		return poll{}
	}
	if p.V != 1 || p.Size < 0 || p.Size > maxPoll {
		return poll{}
	}

	p.answer = make([]byte, p.Size)
	if _, err := io.ReadFull(r, p.answer); err != nil {
		return poll{}
	}
	return p
}

// store caches an answer in f, or in memory if that fails. A partly written file is ignored by load.
func (s *PollStore) store(f *os.File, key string, p poll) {
	if f != nil && p.Size <= maxPoll {
		head, err := json.Marshal(p)
		if err == nil {
			err = f.Truncate(0)
		}
		if err == nil {
			_, err = f.WriteAt(append(append(head, '\n'), p.answer...), 0)
		}
		if err == nil {
			return
		}
		_ = f.Truncate(0)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fallback[key] = p
}

var _ gat.Polls = (*PollStore)(nil)
