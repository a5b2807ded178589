package vm

import (
	"context"
	"io"
	"maps"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/glob"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// settleTime is how long a program must continue after it has closed a checkpoint. A script ends only a moment
// after one of its programs was killed while writing.
const settleTime = time.Second

// checkpointFiles selects the files of a checkpoint, with its marker file.
type checkpointFiles struct{ glob.List }

func (c checkpointFiles) Match(name string) bool {
	return len(c.List) > 0 && snapshot.InCheckpoint(c.List)(name)
}

// liveFiles selects the live files that are not part of a checkpoint.
type liveFiles struct {
	glob.List
	except checkpointFiles
}

func (l liveFiles) Match(name string) bool { return l.List.Match(name) && !l.except.Match(name) }

// markerLast returns a key that sorts the marker file of a checkpoint after all other files.
func markerLast(name string) int {
	if name == snapshot.MarkerName {
		return 1
	}
	return 0
}

// sendLive sends the changes to the selected files of a running program, whether or not they are complete.
func (t *tree) sendLive(ctx context.Context, conn io.ReadWriter, selected selection) error {
	now, err := t.scan(ctx, selected)
	if err != nil {
		return cancelTransfer(conn, err)
	}
	t.awaitTick(ctx, now)
	return t.send(ctx, conn, now, t.changes(now, selected), func() bool { return true })
}

// sendCheckpoint sends the changes to the checkpoint of a running program, if the checkpoint is complete by the
// rules of package snapshot. The host cannot apply these rules itself, because it does not see the VM's
// processes. The function processes returns the program's processes, or none if it has ended.
func (t *tree) sendCheckpoint(ctx context.Context, conn io.ReadWriter, selected selection, processes func() []int) error {
	now, err := t.scan(ctx, selected)
	if err != nil {
		return cancelTransfer(conn, err)
	}
	names := t.changes(now, selected)
	if len(names) == 0 {
		return cancelTransfer(conn, nil)
	}

	t.awaitTick(ctx, now)
	marked := now[snapshot.MarkerName] != nil
	var incomplete bool
	if marked {
		incomplete = names[len(names)-1] != snapshot.MarkerName
	} else {
		incomplete = t.anyOpen(now, processes())
	}
	if incomplete {
		return cancelTransfer(conn, nil)
	}

	return t.send(ctx, conn, now, names, func() bool {
		after, err := t.scan(ctx, selected)
		unchanged := err == nil && maps.EqualFunc(now, after, sameStamp)
		if !unchanged {
			return false
		}
		return marked || (backoff.Sleep(ctx, settleTime) && len(processes()) > 0)
	})
}

// awaitTick waits until any write to a changed file gives it another stamp.
func (t *tree) awaitTick(ctx context.Context, files listing) {
	var newest changes.Stamp
	for _, f := range files {
		if s := stampOf(f); f.changed && s.Changed > newest.Changed {
			newest = s
		}
	}
	t.clock.Await(ctx, newest)
}

// anyOpen reports whether one of the processes has one of the files open for writing.
func (t *tree) anyOpen(files listing, processes []int) bool {
	isOpen := snapshot.BeingWritten(t.dir, []string{t.dir}, processes)
	for _, info := range files {
		if !info.IsDir() && isOpen(info) {
			return true
		}
	}
	return false
}
