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

// resume writes the files that an earlier attempt at this site saved over the job's
// files. It leaves out links that lead out of the worker's directory.
func (t *attempt) resume() error {
	p := t.start.Program
	set := staging.Name{Root: t.start.From.Root, Times: t.start.From.Times}
	fetch := t.x.files.expect(t.ctx, core.Fetch{Job: t.start.Key.Job, Root: set.Root, Times: set.Times, From: p.Holders})
	fetched := make(chan error, 1)
	go func() { fetched <- fetch() }() // the file sets wait for it
	select {
	case err := <-fetched:
		if err != nil {
			return fmt.Errorf("what the earlier start had changed: %w", err)
		}
	case <-t.starting.Done():
		return context.Cause(t.starting)
	}
	root := t.workDir.Root()
	if err := staging.MaterializeChanges(t.starting, set, t.x.files.store, root); err != nil {
		return err
	}
	var dropped []string
	for f, err := range t.x.files.store.Files(t.starting, set) {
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
	if len(dropped) > 0 {
		t.warnings = append(t.warnings, wire.Text("saved links that lead out of its directory were not restored: "+strings.Join(dropped, ", ")))
	}
	return nil
}
