package discarded

import (
	"bytes"
	"time"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// rootTimeout is how long [ReportRoot] searches.
const rootTimeout = 5 * time.Second

// ReportRoot returns a report of the files that [Find] finds in the whole root directory of a container or a virtual
// machine, except where skip returns true. It is for a caller that cannot see the writable layer alone. It gives up
// after a few seconds.
func ReportRoot(dir string, since time.Time, skip func(name string) bool) []byte {
	root, err := disk.OpenRoot(dir)
	if err != nil {
		return nil
	}
	defer root.Close()

	deadline := time.Now().Add(rootTimeout)
	files := Find(disk.FS{Dir: root}, "/", since, func(name string) bool {
		return skip(name) || time.Now().After(deadline)
	})

	var report bytes.Buffer
	_ = Write(&report, files) // a buffer does not fail
	return report.Bytes()
}
