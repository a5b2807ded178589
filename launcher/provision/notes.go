package provision

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A note is a small file in the user's cache directory with facts that a run has learned about a site. Plans
// read the notes, because they do not log in. If a note is missing, its facts are unknown.

// noteFile returns the path of the note with the given key, or "" if the user has no cache directory.
func noteFile(subject, key string) string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "zorilla", subject, fmt.Sprintf("%.8x", sha256.Sum256([]byte(key))))
}

// writeNote replaces a note in one step, so that concurrent runs never read a part of it. It ignores errors.
func writeNote(file string, data []byte) {
	if file == "" || os.MkdirAll(filepath.Dir(file), 0o700) != nil {
		return
	}
	disk.Replace(file, data) //nolint:errcheck // the facts remain unknown
}
