package process

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// The path of a slot's directory is long, and differs between pilots. Some programs limit the length of a path, and others
// record theirs for a restart. A running worker can therefore have a directory beside the supervisor's root. An entry in its
// slot, shortMark followed by the name, tells those who clean up after a killed pilot to remove that directory too. It exists
// only while the name is the worker's, because another pilot may use the name next.
const shortMark = "+"

// NewShortDir is like [Supervisor.NewWorkDir], but the directory has the given name, beside the root, until
// [WorkDir.ReleaseName]. If another worker has that name, it gets a random one. Without guards it is an ordinary directory.
func (sup *Supervisor) NewShortDir(slot int, id, name string) (*WorkDir, error) {
	d, err := sup.NewWorkDir(slot, id)
	if err != nil || !sup.HasGuards() {
		return d, err
	}

	err = d.takeName(name)
	for errors.Is(err, fs.ErrExist) {
		err = d.takeName("w" + strings.ToLower(rand.Text()[:5]))
	}
	if err != nil {
		return nil, errors.Join(err, d.Remove())
	}
	return d, nil
}

func (d *WorkDir) takeName(name string) error {
	path := filepath.Join(filepath.Dir(d.supervisor.path), name)
	if err := os.Mkdir(path, 0o700); err != nil {
		return err
	}
	d.elsewhere = path
	d.mark = shortMark + name

	if err := d.parent.Mkdir(d.mark, 0o700); err != nil {
		return err
	}
	root, err := disk.OpenRoot(path)
	if err != nil {
		return err
	}
	d.dir.Close()
	d.dir = root
	d.own = path
	return nil
}

// ReleaseName moves a directory from [Supervisor.NewShortDir] into its slot, so that the worker's next attempt can have the
// same path. Open handles remain valid. It does nothing for other directories. After an error the directory stays in place.
func (d *WorkDir) ReleaseName() error {
	if d.mark == "" {
		return nil
	}

	if err := errors.Join(d.parent.Remove(d.mark), d.parent.Remove(d.id)); err != nil {
		return err
	}
	d.mark = ""

	inSlot := filepath.Join(d.supervisor.path, slotDir(d.slot), d.id)
	if err := os.Rename(d.elsewhere, inSlot); err != nil {
		return err
	}
	d.own = inSlot
	d.elsewhere = ""
	return nil
}

// removeSlot removes the directory of a slot, and the short directories of its workers.
func removeSlot(root *os.Root, slot string) error {
	entries, _ := fs.ReadDir(disk.FS{Dir: root}, slot) // the removal reports an error
	for _, e := range entries {
		name, isMark := strings.CutPrefix(e.Name(), shortMark)
		if !isMark || validID(name) != nil || root.Remove(filepath.Join(slot, e.Name())) != nil {
			continue
		}

		// The move frees the name at once, and cannot be repeated after another pilot has taken it.
		path := filepath.Join(root.Name(), "..", name)
		if os.Rename(path, filepath.Join(root.Name(), slot, name)) != nil {
			disk.Remove(path) //nolint:errcheck // a leftover is removed with the session's directory
		}
	}
	return disk.RemoveBelow(root, slot)
}
