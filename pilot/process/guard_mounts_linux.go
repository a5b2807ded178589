package process

import (
	"errors"
	"io"
	"os"

	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// A guardMount holds the overlayfs mount and the view of a guard, in its own mount namespace.
//
// The pilot edits the upper layer between two programs, and overlayfs does not notice that. So it is mounted
// anew for each program, unless the layer has stayed empty.
type guardMount struct {
	overlayfs mountns.Overlayfs // zero if none is mounted
	written   bool              // the upper layer was not empty when the last program exited
	view      *mountns.OpenView // nil if the guard has none; it never gets another
}

// prepare makes the mounts of a launch.
func (m *guardMount) prepare(l *launch) (err error) {
	if l.view.Path != "" && m.view == nil { // this comes first, because a cover would copy the overlayfs mount
		if m.view, err = l.view.Open(); err != nil {
			return err
		}
	}
	if l.overlayfs.Upper != "" {
		if err := m.refresh(l.overlayfs); err != nil {
			return err
		}
	}
	if m.view == nil {
		return nil
	}
	return m.view.Attach()
}

// refresh ensures that the next program sees the present contents of o's layers.
func (m *guardMount) refresh(o mountns.Overlayfs) error {
	if o == m.overlayfs && !m.written && isEmpty(o.Upper) {
		return nil
	}
	m.view.Detach()
	if m.overlayfs.Lower != "" {
		m.overlayfs.Unmount() //nolint:errcheck // the mount has already ended if the pilot has removed its lower layer
	}

	*m = guardMount{view: m.view}
	if err := o.Mount(); err != nil {
		return err
	}
	m.overlayfs = o
	m.written = true
	return nil
}

// exited must be called after a program has exited, before the pilot learns that.
func (m *guardMount) exited() {
	if m.overlayfs.Upper != "" {
		m.written = !isEmpty(m.overlayfs.Upper)
	}
}

func isEmpty(dir string) bool {
	d, err := os.Open(dir)
	if err != nil {
		return false
	}
	defer d.Close()
	_, err = d.Readdirnames(1)
	return errors.Is(err, io.EOF)
}
