package executor

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// errPurged is the reason why an attempt is repeated after the site has removed old files from its scratch space.
var errPurged = errors.New("the site has removed input files from the scratch directory because of their age")

// A purgeMarker shows whether a purge has taken some of a group of inputs; see [staging.WriteMarker].
type purgeMarker struct {
	path      string
	isRenewed bool // the inputs have been given recent times, after an earlier purge
	wasGone   atomic.Bool
}

// isGone reports whether the marker has been removed. The receiver may be nil.
func (m *purgeMarker) isGone() bool {
	if m == nil {
		return false
	}
	if _, err := os.Lstat(m.path); errors.Is(err, fs.ErrNotExist) {
		m.wasGone.Store(true)
	}
	return m.wasGone.Load()
}

// taskExit returns the exit of a task that has lost the marker's inputs. The first purge is not held against the task. One
// that takes renewed inputs is, because a task that is longer than the site's age limit would otherwise repeat forever.
func (m *purgeMarker) taskExit() wire.Exit {
	if m.isRenewed {
		return wire.Exit{Reason: wire.ExitLost, Why: wire.ReasonOf(errPurged)}
	}
	return wire.Exit{Reason: wire.ExitDrained}
}

// A purgeLog remembers the last purge of the session's directory. Inputs that are written afterwards get recent times. The
// pilots that share the directory learn of a purge from a file, because a repeated attempt may run on any of them.
type purgeLog struct {
	path string
	last atomic.Int64
}

func (p *purgeLog) note() {
	p.last.Store(time.Now().UnixNano())
	_ = os.WriteFile(p.path, []byte("purged\n"), 0o600) // after a failure, each pilot finds out by itself
}

// renewedAt returns the value for [tree.Policy].RenewedAt.
func (p *purgeLog) renewedAt() int64 {
	last := p.last.Load()
	if info, err := os.Lstat(p.path); err == nil {
		last = max(last, info.ModTime().UnixNano())
	}
	return last
}

// findGone returns one of the markers that is gone, or nil.
func findGone(markers []*purgeMarker) *purgeMarker {
	for _, m := range markers {
		if m.isGone() {
			return m
		}
	}
	return nil
}

// findPurged is [findGone] for the inputs of a worker. The loss of the session's whole directory is no purge.
func (l *launch) findPurged(w workerSettings) *purgeMarker {
	m := findGone(w.markers)
	if m == nil || l.x.Dir.Check() != nil {
		return nil
	}
	return m
}

// watchPurges collects the markers of the inputs that a worker and all its tasks have.
func watchPurges(_ context.Context, w *workerSettings, l *launch) (func(), error) {
	w.markers = append(w.markers, w.inputs.markers...)
	for _, in := range l.attempt.siteInputs {
		if in.Src != "" && !in.isImage() && in.marker != nil {
			w.markers = append(w.markers, in.marker)
		}
	}

	if w.inputs.files.RenewedAt != 0 {
		l.warn(hint.Add(errPurged.Error()+", so inputs now get recent modification times",
			"to avoid that, choose a directory that is not purged with --set "+l.x.Site+".scratch=DIR"))
	}
	return nil, nil
}

// checkPurge reports a worker as lost if a purge has taken its inputs. Its files must then neither count as results nor be
// saved for its next attempt, unless it was stopped for good.
func (a *attempt) checkPurge(w workerSettings, l *launch, exit wire.Exit) wire.Exit {
	l.lostInputs = l.findPurged(w)
	if l.lostInputs == nil || a.ctx.Err() != nil { // the markers of a job that has ended are removed too
		return exit
	}

	a.x.files.purges.note()
	w.inputs.lostCopy.Store(true)
	isStopped := exit.Reason == wire.ExitKilled && !a.killer.mustSave()
	if isStopped || exit.Reason == wire.ExitLimit {
		return exit
	}
	return wire.Exit{Reason: wire.ExitLost, Why: wire.ReasonOf(errPurged)}
}

// mark creates the marker for the fetched inputs of a batch. No task has seen the files yet.
func (in *taskInputs) mark() (m *purgeMarker, err error) {
	policy := tree.Policy{RenewedAt: in.renewedAt}
	oldest := time.Now().UnixNano()
	if in.small == nil {
		oldest, err = renewTimes(filepath.Join(in.dir, downloadName), policy)
	}
	if err != nil {
		return nil, err
	}
	for _, files := range in.small {
		for _, f := range files {
			if f.File.Mode&wire.ModeDir == 0 && f.Modified != 0 {
				oldest = min(oldest, policy.FileTime(f.Modified))
			}
		}
	}

	m = &purgeMarker{path: filepath.Join(in.dir, staging.TreeMarker), isRenewed: in.renewedAt != 0}
	return m, staging.WriteMarker(m.path, oldest)
}

// renewTimes gives the files below dir the modification times of the policy. It returns the oldest, or the present time.
func renewTimes(dir string, policy tree.Policy) (oldest int64, err error) {
	oldest = time.Now().UnixNano()
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		isFile := err == nil && d.Type().IsRegular() // a task reports the inputs that it cannot get
		if !isFile {
			return nil
		}
		info, err := d.Info()
		if err != nil {
			return err
		}

		modified := policy.FileTime(info.ModTime().UnixNano())
		oldest = min(oldest, modified)
		if policy.RenewedAt == 0 {
			return nil
		}
		return os.Chtimes(path, time.Now(), time.Unix(0, modified))
	})
	return oldest, err
}
