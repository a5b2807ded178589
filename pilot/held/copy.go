package held

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// A Copy is a pilot's request to hold a copy of one of its bundles in the session's directory on a shared file system.
type Copy struct {
	Dir     string
	Limit   int64 // for the bytes of all writers in Dir, see [Claim]; 0 means none
	Size    int64 // of the bundle's files; 0 if it is not known
	Record  Record
	Outputs io.Reader                  // see [ReadOutputs]
	Fetch   func(*staging.Store) error // adds the bundle's files to a store
	Disk    Syncer
	Log     *slog.Logger
}

// Hold writes the copy, unless it needs more than half of the free space, or exceeds the limit or a quota.
// After an error nothing of it remains.
func (c Copy) Hold() (err error) {
	if err := disk.CheckDir(c.Dir); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(c.Dir, DirPrefix+"copy-")
	if err != nil {
		return err
	}
	var claim *Claim
	defer func() {
		if err != nil {
			_ = disk.Remove(dir) // otherwise it is removed with the session's directory
			claim.End()
		}
	}()

	free, err := disk.Free(dir)
	if err != nil {
		return err
	}
	room := max(free/2, 1)
	claim = NewClaim(dir, min(c.Limit, room))

	// A copy that cannot fit is tried again all night, and must not fill the disk each time.
	if c.Size > room {
		return fmt.Errorf("%w in %s", disk.ErrFull, c.Dir)
	}
	if err := claim.Reserve(c.Size); err != nil {
		return err
	}
	claim.Release(c.Size) // the store counts the files, and the least claim covers the directories and the record

	h := &c.Record.Handover
	var spools []*spool.Spool
	if w := h.Bundle.Worker; w != nil {
		spools, err = ReadOutputs(c.Outputs, h.Job, w, dir, claim.Reserve, c.Log)
	}
	if err != nil {
		return err
	}

	// The store is never closed, which would remove the files.
	files, err := staging.OpenStore(filepath.Join(dir, filesName), room)
	if err != nil {
		return err
	}
	if claim != nil {
		files.Quota = claim
	}
	index := NewIndex(dir, files, h.Job, c.Disk)
	if !h.Bundle.Root.IsZero() {
		if err := c.Fetch(files); err != nil {
			return err
		}
	}

	c.Record.NewPath(dir)
	return c.Record.Write(index, spools)
}
