package staging

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/staging/changes"
)

// TempDir is the path of a directory for temporary files in a [Lower]. A program can rename files from there into the
// project, because both are on the overlayfs mount. Its files are never results.
const TempDir = ".tmp"

// A Lower is a directory with the inputs of a job below [ProjectDir]. Many workspaces can share it as the lower layer of
// their overlayfs mounts. It is safe for concurrent use.
type Lower struct {
	mu      sync.Mutex
	tracker changes.Tracker
	next    time.Time // the earliest time for the next check
	err     error     // the result of the last check
}

// OpenLower records the contents of the directory dir, which must not change afterwards. The notifier may be nil.
func OpenLower(ctx context.Context, dir string, notifier *changes.Notifier) (*Lower, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	baseline, err := changes.TakeConstant(ctx, root, nil)
	if err != nil {
		root.Close()
		return nil, err
	}

	l := &Lower{tracker: changes.Tracker{Root: root, Baseline: baseline}}
	if notifier != nil {
		l.tracker.Watch = notifier.Watch(dir, baseline, ProjectDir)
	}
	return l, nil
}

// Close closes the directory.
func (l *Lower) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tracker.Watch.Close()
	l.tracker.Root.Close()
}

// ErrLowerChanged matches the error of [Lower.Check] for a directory that has changed.
var ErrLowerChanged = errors.New("a process outside the overlayfs mount changed the shared inputs")

// scanPause is the pause after a check without inotify, as a multiple of its duration.
const scanPause = 50

// Check returns an error if the directory has changed. That happens if a program gives the path of its working directory
// to a process that is not its descendant, such as the Docker daemon. Without inotify, Check spends at most 2% of the time
// on scans, and so may report a change late.
func (l *Lower) Check(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	began := time.Now()
	if l.err != nil || began.Before(l.next) {
		return l.err
	}

	l.err = l.tracker.Scan(ctx, func(c changes.Change) error {
		if c.Kind == changes.Unchanged {
			return nil
		}
		name, _ := inProject(c.Path)
		return fmt.Errorf("%w (%.200s)", ErrLowerChanged, name)
	})
	if l.tracker.Watch == nil {
		l.next = time.Now().Add(scanPause * time.Since(began))
	}
	return l.err
}
