package discarded

import (
	"bytes"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// rootTimeout is how long [ReportRoot] searches.
const rootTimeout = 5 * time.Second

// Installed software makes up most of an image. These are the paths and the names of its usual directories.
var (
	softwareDirs = strings.Fields("/boot /lib /lib64 /snap /usr/bin /usr/include /usr/lib /usr/lib64 /usr/libexec /usr/sbin /usr/share " +
		"/usr/local/include /usr/local/lib /usr/local/share")
	softwareNames = strings.Fields("dist-packages node_modules site-packages")
)

// ReportRoot returns a report of the files that [Find] finds in the whole root directory of a container or a virtual
// machine, except where skip returns true. It is for a caller that cannot see the writable layer alone. To save time
// it omits the directories of installed software, and gives up after a few seconds.
func ReportRoot(dir string, since time.Time, skip func(name string) bool) []byte {
	root, err := disk.OpenRoot(dir)
	if err != nil {
		return nil
	}
	defer root.Close()

	deadline := time.Now().Add(rootTimeout)
	files := Find(disk.FS{Dir: root}, "/", since, func(name string) bool {
		isSoftware := slices.Contains(softwareDirs, name) || slices.Contains(softwareNames, path.Base(name))
		return isSoftware || skip(name) || time.Now().After(deadline)
	})

	var report bytes.Buffer
	_ = Write(&report, files) // a buffer does not fail
	return report.Bytes()
}
