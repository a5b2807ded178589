package runner

import (
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// keepProgram keeps a copy of this program if one of the sites is remote, so that the session can be taken over and
// cleaned up after an upgrade. The copy includes the pilot and the backends that are installed beside the program.
func keepProgram(dir *record.Dir, list []*sites.Site, events *record.Emitter) {
	if !slices.ContainsFunc(list, provision.IsRemote) {
		return
	}

	companions := []string{binary.LocalName}
	for _, site := range list {
		for _, u := range site.URLs {
			companions = append(companions, binary.BackendName(u.Scheme, ""))
		}
	}
	slices.Sort(companions)

	dir.KeepProgram(slices.Compact(companions), func(err error) {
		err = fmt.Errorf("cannot keep a copy of this program for zorilla attach: %w", err)
		events.Emit(record.ErrorWarning("", hint.Errorf(err, "do not upgrade zorilla before the run has ended")))
	})
}
