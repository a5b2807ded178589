package record

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/filelock"
)

// A session that stays for many jobs has a name. The directory sessions/NAME beside the runs holds
// the lock on that name, and the socket on which the session takes jobs.

// maxSessionName is the length of the longest name of a session.
const maxSessionName = 40

// SessionPath returns the directory of a session's name, which need not exist.
func (s *State) SessionPath(name string) (string, error) {
	if name == "" || len(name) > maxSessionName || name[0] == '-' || strings.Trim(strings.ToLower(name), "abcdefghijklmnopqrstuvwxyz0123456789-_") != "" {
		return "", fmt.Errorf("%q is no name for a session: use up to %d letters, digits, - and _", name, maxSessionName)
	}
	return filepath.Join(s.sessions(), name), nil
}

func (s *State) sessions() string { return filepath.Join(filepath.Dir(s.dir), "sessions") }

// SessionNames lists the sessions that are up, and those whose process was killed.
func (s *State) SessionNames() (up, dead []string) {
	list, _ := os.ReadDir(s.sessions()) // most users have none
	for _, d := range list {
		dir := filepath.Join(s.sessions(), d.Name())
		if _, err := os.Lstat(filepath.Join(dir, ControlName)); err != nil {
			continue
		}
		if held, _ := filelock.Held(filepath.Join(dir, lockName)); held {
			up = append(up, d.Name())
		} else {
			dead = append(dead, d.Name())
		}
	}
	return up, dead
}

// ClaimSession takes a name until the listener is closed. The error matches [ErrRunning] when
// another process has it.
func (s *State) ClaimSession(name string) (net.Listener, error) {
	dir, err := s.SessionPath(name)
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil {
		return nil, err
	}
	lock, err := Lock(filepath.Join(dir, lockName))
	if err != nil {
		return nil, err
	}
	l, err := ListenIn(dir, ControlName)
	if err != nil {
		lock.Close()
		return nil, err
	}
	return &claimed{l, dir, lock}, nil
}

type claimed struct {
	net.Listener
	dir  string
	lock *os.File
}

func (c *claimed) Close() error {
	return errors.Join(os.Remove(filepath.Join(c.dir, ControlName)), c.Listener.Close(), c.lock.Close())
}

// DialSession connects to the session of a name.
func (s *State) DialSession(ctx context.Context, name string) (net.Conn, error) {
	dir, err := s.SessionPath(name)
	if err != nil {
		return nil, err
	}
	return dialIn(ctx, dir, ControlName)
}

// JobCounted is the event of a session for a job that has ended.
type JobCounted struct {
	Job  string             `json:"job"`
	Used map[string]float64 `json:"used_core_s,omitempty"` // by site
}

// EventType implements [EventData].
func (JobCounted) EventType() string { return "job" }

// Inner makes a record inside a session's, for a job that is no run of its own. It has a journal only.
// The caller removes it.
func (r *Dir) Inner(name string) (inner *Dir, err error) {
	inner = &Dir{Name: name, Path: filepath.Join(r.Path, SavedPrefix+"job-"+name)}
	if err = os.Mkdir(inner.Path, 0o700); err == nil {
		inner.Journal, err = OpenJournal(filepath.Join(inner.Path, eventsName))
	}
	return inner, err
}

// Inner returns the means to reach the workers of such a job.
func (c *Control) Inner(name string) *Control {
	return &Control{dir: filepath.Join(c.dir, SavedPrefix+"job-"+name), name: name}
}

// DialIn connects to a socket of [ListenIn].
func DialIn(ctx context.Context, dir, name string) (net.Conn, error) { return dialIn(ctx, dir, name) }
