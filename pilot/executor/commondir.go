package executor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/compat/mpi"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// The nodes of a job script expect one directory, as under their scheduler. Worker 0 therefore puts its directory on the
// site's shared file system, and each other worker that sees it there uses it instead of its own.

// mayShareDir reports whether a worker is one of the nodes of a job script, and has the paths of its host.
func mayShareDir(w workerSettings, l *launch) bool {
	isNode := w.program.Script != nil && w.program.Once != nil && w.peers != nil
	return isNode && !l.plan.Root.IsIsolated() && !l.plan.IsSandboxed()
}

// needsCommonDir reports whether the worker is the first node of a job script whose nodes are several hosts of its site.
// Hosts of other sites might be unable to provide a path of the shared file system.
func needsCommonDir(ctx context.Context, w workerSettings, l *launch) (bool, error) {
	x := l.x
	key := l.attempt.start.Key
	canHaveOne := x.SharedDir != "" && !x.Holds // held results are renamed into the pilot's own directory
	if key.Rank != 0 || !canHaveOne || !mayShareDir(w, l) {
		return false, nil
	}

	table, err := w.peers.awaitAll(ctx, key.Attempt)
	if err != nil {
		return false, err
	}
	for _, m := range table.All() {
		if m.Site != x.Site {
			return false, nil
		}
	}
	return len(mpi.Hosts(table)) > 1 && disk.CheckDir(x.SharedDir) == nil, nil
}

// makeCommonDir creates the worker's directory in the site's shared directory, with a copy of the inputs.
func makeCommonDir(ctx context.Context, w *workerSettings, l *launch) (undo func(), err error) {
	x := l.x
	defer func() {
		if err != nil && ctx.Err() == nil {
			err = fmt.Errorf("create the directory that the script's nodes share in %s: %w", x.SharedDir, err)
			err = hint.Errorf(err, "name another place with --set %[1]s.shared=DIR, or give each node its own copy with --set %[1]s.shared=none", x.Site)
		}
	}()

	if w.dir, err = x.supervisor.NewWorkDirIn(l.spec.Slot, l.spec.ID, x.SharedDir); err != nil {
		return nil, err
	}
	l.attempt.workDir = w.dir
	w.isCommonDir = true

	if oldest := w.inputs.oldest; oldest != 0 { // the site may purge this file system too
		m := &purgeMarker{path: w.dir.Own() + staging.TreeMarker, isRenewed: w.inputs.files.RenewedAt != 0}
		w.markers = append(w.markers, m)
		undo = func() { os.Remove(m.path) }
		err = staging.WriteMarker(m.path, oldest)
	}
	if err := errors.Join(err, w.dir.Root().MkdirAll(staging.ProjectDir, 0o700), enterWorkDir(w, l)); err != nil {
		return undo, err
	}
	return undo, w.inputs.files.Copy(ctx, w.dir.Root())
}

// seesCommonDir reports whether this host has the directory of worker 0 itself at the given path. A link there leads to
// the directory of another worker of this host.
//
// A worker that continues with files of its own had no common directory in its previous attempt, and still needs them.
func (o *once) seesCommonDir(path string) bool {
	_, isAtFirstSite := o.firstSite()
	if !isAtFirstSite || !mayShareDir(*o.w, o.l) || !o.l.attempt.start.From.Root.IsZero() {
		return false
	}
	real, err := filepath.EvalSymlinks(path)
	return err == nil && real == path
}
