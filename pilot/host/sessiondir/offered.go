package sessiondir

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// offeredName returns the name of the link to the files of a bundle. The digest tells the bundles of several pilots
// apart.
func offeredName(id wire.BundleID, root wire.Digest) string {
	return fmt.Sprintf("offered-%s-%d-%d-%d-%x", id.Job.Short(), id.Seq, id.Worker.Rank, id.Worker.Attempt, root[:16])
}

// Offer lets a launcher on this host find the files of a bundle with [OpenOffered]. They are in dir, which is below
// the session's directory. Offer returns the path of a link that the caller must remove, or "" if it made none.
func (d *Dir) Offer(id wire.BundleID, root wire.Digest, dir string) string {
	link := filepath.Join(d.Path, offeredName(id, root))
	if d.Link(dir, link) != nil {
		return "" // the launcher downloads the files
	}
	return link
}

// OpenOffered opens the directory that a pilot has passed to [Dir.Offer], or returns nil. The directory is always
// below sessionDir, and is reached without following a link that a job may have made.
func OpenOffered(sessionDir string, id wire.BundleID, root wire.Digest) *os.Root {
	top, err := disk.OpenPrivate(sessionDir)
	if err != nil {
		return nil
	}
	defer top.Close()
	target, err := top.Readlink(offeredName(id, root))
	if err != nil || !filepath.IsLocal(target) {
		return nil
	}

	var dirs disk.DirCache
	defer dirs.Close()
	dir, err := dirs.Open(top, filepath.ToSlash(target))
	if err != nil {
		return nil
	}
	defer dir.Release()
	offered, _ := dir.OpenRoot(".")
	return offered
}
