package mountns

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// WriteCover creates v.Cover, with mount points for v.Path and for the entries of v.Covered. It reports whether all
// entries remain visible. For named, see [entriesOf].
func (v *View) WriteCover(named []string) (isComplete bool, err error) {
	if err := os.MkdirAll(filepath.Join(v.Cover, v.Path[len(v.Covered):]), 0o755); err != nil {
		return false, err
	}
	if errors.Is(unix.Access(v.Covered, unix.X_OK), fs.ErrPermission) { // no entry is visible now
		return true, nil
	}

	entries, isComplete := entriesOf(v.Covered, named)
	for _, e := range entries {
		if e.Name() == v.FirstName() {
			continue
		}
		err := standIn(filepath.Join(v.Covered, e.Name()), filepath.Join(v.Cover, e.Name()), e.Type())
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, err
		}
	}
	return isComplete, nil
}

// An OpenView is a [View] in the mount namespace of this process.
type OpenView struct {
	view       View
	kept       []Bind
	isAttached bool
}

// Open mounts the cover, which cannot be undone. The process must have called [PrepareForOverlayfs].
func (v View) Open() (*OpenView, error) {
	o := &OpenView{view: v}
	for _, name := range v.Kept {
		path := filepath.Join(v.Path, name)
		real, err := openPath(path)
		if err != nil {
			return nil, err
		}
		o.kept = append(o.kept, Bind{Path: path, Real: real})
	}

	if v.Covered == "" {
		return o, nil
	}
	if err := v.mountCover(); err != nil {
		return nil, fmt.Errorf("cover %s: %w", v.Covered, err)
	}
	return o, nil
}

// mountCover mounts the host's entries in the cover, and then puts that in the place of their directory.
func (v *View) mountCover() error {
	entries, err := os.ReadDir(v.Cover)
	if err != nil {
		return err
	}

	// The cover is unbindable at first, so that no recursive bind copies it into itself.
	if err := cmp.Or(bind(v.Cover, v.Cover), unix.Mount("", v.Cover, "", unix.MS_UNBINDABLE, "")); err != nil {
		return err
	}
	for _, e := range entries {
		if e.Type() == fs.ModeSymlink || e.Name() == v.FirstName() {
			continue
		}
		err := bind(filepath.Join(v.Covered, e.Name()), filepath.Join(v.Cover, e.Name()))
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the host's entry may be gone
			return err
		}
	}
	if err := unix.Mount("", v.Cover, "", unix.MS_PRIVATE, ""); err != nil {
		return err
	}

	if v.Covered != "/" {
		return unix.Mount(v.Cover, v.Covered, "", unix.MS_MOVE, "")
	}

	// A mount over / is invisible. After pivot_root(".", "."), the old root is on top of the new one.
	if err := unix.Chdir(v.Cover); err != nil {
		return err
	}
	if err := unix.PivotRoot(".", "."); err != nil {
		return err
	}
	return cmp.Or(unix.Unmount(".", unix.MNT_DETACH), unix.Chdir("/"))
}

// Attach mounts the view's directory, unless it is still in place.
func (o *OpenView) Attach() error {
	if o.isAttached && o.view.InEffect() {
		return nil
	}
	o.Detach()

	if err := bind(o.view.Real, o.view.Path); err != nil {
		return err
	}
	o.isAttached = true
	for _, b := range o.kept {
		if err := bind(b.Real, b.Path); err != nil {
			o.Detach()
			return err
		}
	}
	return nil
}

// Detach undoes [OpenView.Attach]. The receiver may be nil.
func (o *OpenView) Detach() {
	if o != nil && o.isAttached {
		unix.Unmount(o.view.Path, unix.MNT_DETACH) //nolint:errcheck // the mount has already ended if the host's directory was removed
		o.isAttached = false
	}
}
