package executor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// restoreRestartFiles downloads the files that an earlier attempt at this site has saved, and writes them
// over the job's input files. It omits links that point outside the worker's directory.
func (l *launch) restoreRestartFiles(ctx context.Context, w workerSettings) error {
	t := l.attempt
	files := &l.x.files
	set := staging.Name{Root: t.start.From.Root, Times: t.start.From.Times}
	fetch := files.expect(t.ctx, core.Fetch{Job: t.start.Key.Job, Root: set.Root, Times: set.Times, From: w.program.Holders})

	fetched := make(chan error, 1)
	go func() { fetched <- fetch() }() // the cleanup of a dropped job waits for this download
	select {
	case err := <-fetched:
		if err != nil {
			return fmt.Errorf("download the files saved by the previous attempt: %w", err)
		}
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	root := w.dir.Root()
	if err := staging.MaterializeChanges(ctx, set, files.store, root); err != nil {
		return err
	}

	var dropped []string
	for f, err := range files.store.Files(ctx, set) {
		if err != nil {
			return err
		}
		if f.Mode&wire.ModeLink == 0 || !tree.LinkEscapes(root, f.Path) {
			continue
		}
		if err := root.Remove(f.Path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		dropped = append(dropped, f.Path)
	}

	if err := w.space.RestoreOutside(); err != nil {
		return err
	}

	if len(dropped) > 0 {
		warning := wire.Text("saved symbolic links that point outside the working directory were not restored: " + strings.Join(dropped, ", "))
		l.onExit(func(o *outcome) { o.Warnings = append(o.Warnings, warning) })
	}
	return nil
}
