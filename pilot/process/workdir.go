package process

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// WorkDir is the directory of one worker. It is created before the worker starts, so that inputs
// can be written to it. It remains after the worker has ended, until Remove is called.
type WorkDir struct {
	own        string
	parent     *os.Root // the slot's directory
	supervisor *Supervisor
	id         string // name of the directory in parent
	slot       int
	elsewhere  string            // own, if that is not the directory id in parent, which then stays empty
	mark       string            // the entry of parent that names elsewhere, or empty; see [shortMark]
	overlayfs  mountns.Overlayfs // has only Lower without a mount, and is zero for a plain directory
	view       *mountns.View     // see [WorkDir.SetView]

	name string   // the working directory's path in own, or in the overlayfs mount
	dir  *os.Root // the working directory

	once sync.Once
	err  error
}

// Own returns the absolute path of the directory that belongs to the worker.
func (d *WorkDir) Own() string { return d.own }

// Top returns the absolute path at which the worker sees its directory. It differs from Own if there is a lower layer.
func (d *WorkDir) Top() string { return cmp.Or(d.overlayfs.Lower, d.own) }

// Path returns the absolute path of the working directory. That is Top, unless [WorkDir.Chdir] was called.
func (d *WorkDir) Path() string { return filepath.Join(d.Top(), d.name) }

// Root returns a handle that gives access only to the files inside Path. Chdir and Remove close it. With overlayfs, both
// refer to the lower layer, which other workers share.
func (d *WorkDir) Root() *os.Root { return d.dir }

// Chdir makes the directory name below Top the working directory. Call it again after a program that may have replaced
// that directory.
func (d *WorkDir) Chdir(name string) error {
	top, err := disk.OpenRoot(d.Top())
	if err != nil {
		return err
	}
	defer top.Close()
	dir, err := disk.OpenDir(top, name)
	if err != nil {
		return fmt.Errorf("open the working directory: %w", err)
	}

	d.dir.Close()
	d.dir = dir
	d.name = name
	return nil
}

// workSuffix ends the name of the work directory of an overlayfs mount.
const workSuffix = "+overlay"

// HasOverlayfs reports whether the directory is the upper layer of overlayfs; see [Supervisor.NewOverlayfsDir].
func (d *WorkDir) HasOverlayfs() bool { return d.overlayfs.Upper != "" }

// SetView makes the directory's later processes see it through v, whose Real must be [WorkDir.Path]. That path remains
// valid, but is replaced by v.Name in their commands and variables. Start fails if the host forbids the mounts. Nil
// removes the view. Any other value needs [Supervisor.HasGuards].
func (d *WorkDir) SetView(v *mountns.View) { d.view = v }

// View returns the argument of [WorkDir.SetView].
func (d *WorkDir) View() *mountns.View { return d.view }

// HasMounts reports whether the directory's processes start in a mount namespace of their guard.
func (d *WorkDir) HasMounts() bool { return d.HasOverlayfs() || d.view != nil }

// MountsPID returns the ID of a process that is in that namespace, or 0.
func (d *WorkDir) MountsPID() int { return d.supervisor.spawner.OverlayfsGuard(d.slot) }

// Remove deletes the directory and its contents, as [disk.Remove] does. No worker may be running
// in it. Further calls return the result of the first.
func (d *WorkDir) Remove() error {
	d.once.Do(func() {
		d.dir.Close()
		err := disk.RemoveBelow(d.parent, d.id)
		if d.HasOverlayfs() {
			err = errors.Join(err, disk.RemoveBelow(d.parent, d.id+workSuffix))
		}
		if d.mark != "" {
			err = errors.Join(err, disk.RemoveBelow(d.parent, d.mark))
			d.mark = ""
		}
		if d.elsewhere != "" {
			err = errors.Join(err, disk.Remove(d.elsewhere)) //nolint:forbidigo // the pilot has chosen the name, in a private directory
		}
		if err != nil {
			d.err = fmt.Errorf("remove working directory %s: %w", d.own, err)
		}
		d.supervisor.forget(d)
	})
	return d.err
}

func slotDir(slot int) string { return slotPrefix + strconv.Itoa(slot) }

func validID(id string) error {
	if id == "" || len(id) > maxID || strings.ContainsAny(id[:1], ".-") {
		return fmt.Errorf("invalid worker ID %q: must have 1 to %d bytes and not begin with '.' or '-'", id, maxID)
	}

	invalid := func(r rune) bool {
		letter := ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z')
		digit := '0' <= r && r <= '9'
		return !letter && !digit && !strings.ContainsRune("._-", r)
	}
	if strings.ContainsFunc(id, invalid) {
		return fmt.Errorf("invalid worker ID %q: must contain only letters, digits, '.', '_' and '-'", id)
	}
	return nil
}
