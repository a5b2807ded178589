package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// WorkDir is the working directory of one worker. It is created before the worker starts, so that inputs
// can be written to it. It remains after the worker has ended, until Remove is called.
type WorkDir struct {
	path       string
	parent     *os.Root // the slot's directory
	dir        *os.Root
	list       *os.File // the same directory as dir, opened for listing; nil until needed
	supervisor *Supervisor
	id         string // name of the directory in parent
	slot       int

	once    sync.Once
	err     error
	tainted bool // a process that could not be killed may still use the directory; guarded by Supervisor.mu
}

// Root returns a handle that gives access only to the files inside the directory. Remove closes it.
func (s *WorkDir) Root() *os.Root { return s.dir }

// Path returns the absolute path of the working directory.
func (s *WorkDir) Path() string { return s.path }

// Renew ensures that Root refers to the directory that is now at Path, and recreates the directory if it
// is missing. Call it after the worker has ended, because a program may remove or replace its working
// directory.
func (s *WorkDir) Renew() error {
	now, err := s.parent.Lstat(s.id)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = s.parent.Mkdir(s.id, 0o700)
	case err == nil && !now.IsDir():
		err = errors.New("the program replaced its working directory with a file or link")
	case err == nil:
		if old, err := s.dir.Stat("."); err != nil || os.SameFile(old, now) {
			return nil // a directory without search permission is assumed to be unchanged
		}
	}
	if err != nil {
		return fmt.Errorf("working directory %s: %w", s.path, err)
	}
	dir, err := disk.OpenDir(s.parent, s.id)
	if err != nil {
		return fmt.Errorf("working directory %s: %w", s.path, err)
	}
	s.dir.Close()
	s.dir = dir
	if s.list != nil {
		s.list.Close()
		s.list = nil
	}
	return nil
}

// Remove deletes the working directory and its contents, as [disk.Remove] does. No worker may be running
// in it. Further calls return the result of the first.
func (s *WorkDir) Remove() error {
	s.once.Do(func() {
		if s.recycle() {
			return
		}
		s.dir.Close()
		if s.list != nil {
			s.list.Close()
		}
		if err := disk.RemoveBelow(s.parent, s.id); err != nil {
			s.err = fmt.Errorf("remove working directory %s: %w", s.path, err)
		}
		s.supervisor.forget(s)
	})
	return s.err
}

// MoveTo renames the working directory to path and releases it from the supervisor. path must not exist,
// and must be on the same file system. No worker may be running in the directory. Remove does nothing
// after MoveTo.
func (s *WorkDir) MoveTo(path string) error {
	err := os.ErrClosed
	s.once.Do(func() {
		if err = os.Rename(s.path, path); err != nil { //nolint:forbidigo // both parents are the pilot's
			err = fmt.Errorf("move working directory: %w", err)
		}
		s.dir.Close()
		if s.list != nil {
			s.list.Close()
		}
		s.supervisor.forget(s)
	})
	return err
}

// recycle empties the working directory and keeps it for the slot's next worker, if it is equivalent to a
// new directory and the slot has not kept one yet. It reports whether it kept the directory.
func (s *WorkDir) recycle() bool {
	sup := s.supervisor
	sup.mu.Lock()
	no := sup.closed || s.tainted
	sup.mu.Unlock()
	if no {
		return false
	}
	if s.list == nil {
		var err error
		if s.list, err = s.dir.OpenFile(".", disk.ReadFlags, 0); err != nil {
			return false
		}
	}
	if !empty(s.list) {
		return false
	}
	sup.mu.Lock()
	defer sup.mu.Unlock()
	if sup.closed || !sup.slots[s.slot].spare.keep(s.parent, s.id, s.list) {
		return false
	}
	s.dir.Close()
	delete(sup.workDirs, s.id)
	return true
}

func slotDir(slot int) string { return slotPrefix + strconv.Itoa(slot) }

func validID(id string) error {
	if id == "" || len(id) > maxID || id[0] == '.' || id[0] == '-' {
		return fmt.Errorf("invalid worker ID %q: must have 1 to %d bytes and not begin with '.' or '-'", id, maxID)
	}
	if i := strings.IndexFunc(id, func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '.' || r == '_' || r == '-')
	}); i >= 0 {
		return fmt.Errorf("invalid worker ID %q: must contain only letters, digits, '.', '_' and '-'", id)
	}
	return nil
}
