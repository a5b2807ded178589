package record

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// A long-lived session, which runs many jobs, has a name. The directory sessions/NAME next to the runs
// holds the lock on that name, and the socket on which the session accepts jobs.

// maxSessionName is the length of the longest name of a session.
const maxSessionName = 40

// SessionPath returns the directory of the named long-lived session. The directory need not exist.
func (s *State) SessionPath(name string) (string, error) {
	hasOtherCharacters := strings.Trim(strings.ToLower(name), "abcdefghijklmnopqrstuvwxyz0123456789-_") != ""
	if name == "" || len(name) > maxSessionName || name[0] == '-' || hasOtherCharacters {
		return "", hint.Errorf(fmt.Errorf("invalid session name %q", name), "use up to %d letters, digits, - and _", maxSessionName)
	}
	return filepath.Join(s.sessions(), name), nil
}

func (s *State) sessions() string { return filepath.Join(filepath.Dir(s.dir), "sessions") }

// SessionNames lists the sessions that are up, and those whose process was killed.
func (s *State) SessionNames() (up, dead []string) {
	// Ignore the error: the directory does not exist unless the user has started a named session.
	list, _ := os.ReadDir(s.sessions())
	for _, d := range list {
		dir := filepath.Join(s.sessions(), d.Name())
		if _, err := os.Lstat(filepath.Join(dir, ControlSocket)); err != nil {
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

// LockSession reserves the name of a session until the returned lock is closed. The error matches
// [ErrRunning] if another process has reserved the name.
func (s *State) LockSession(name string) (io.Closer, error) {
	dir, err := s.SessionPath(name)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	lock, err := Lock(filepath.Join(dir, lockName))
	if err != nil {
		return nil, err
	}
	return lock, nil
}

// JobCounted reports that a job of a session has ended, and how much core time it used.
type JobCounted struct {
	Job  string             `json:"job"`                   // name of the job's run
	Used map[string]float64 `json:"used_core_s,omitempty"` // core-seconds that the job's workers used, by site name
}

// EventType implements [EventData].
func (JobCounted) EventType() string { return "job" }

// Inner creates a subdirectory of a session's state directory, for a job that is not a run of its own. The
// returned Dir has only a [Journal] of events. The caller must remove it.
func (d *Dir) Inner(name string) (inner *Dir, err error) {
	inner = &Dir{Name: name, Path: InnerPath(d.Path, name)}
	if err = os.Mkdir(inner.Path, 0o700); err == nil {
		inner.Journal, err = OpenJournal(filepath.Join(inner.Path, eventsName))
	}
	return inner, err
}

// InnerPath returns the directory that [Dir.Inner] creates in the directory of a session's run.
func InnerPath(run, name string) string { return filepath.Join(run, SavedPrefix+"job-"+name) }
