package inplace

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/staging/codefile"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A speller finds the names under which files are stored. A file system may also open a file under its name in
// another case or Unicode form, or under a short name such as MAKEFI~1. The zero value is ready for use.
type speller struct {
	listed map[string][]string // the sorted names in each directory
}

// stored returns path with the stored name of each existing element below base.
func (s *speller) stored(base, path string) string {
	rel, ok := disk.RelInside(base, path)
	if !ok || rel == "." {
		return path
	}

	path = base
	for name := range strings.SplitSeq(rel, string(filepath.Separator)) {
		path = filepath.Join(path, s.storedName(path, name))
	}
	return path
}

func (s *speller) storedName(dir, name string) string {
	if _, ok := slices.BinarySearch(s.listed[dir], name); ok {
		return name
	}
	info, err := os.Lstat(filepath.Join(dir, name))
	if err != nil {
		return name
	}

	names := s.list(dir) // list the directory again, because the file may be new
	if _, ok := slices.BinarySearch(names, name); ok {
		return name
	}

	// Compare the names first, because FUSE may give each spelling its own inode number.
	folded := codefile.Fold(name)
	i := slices.IndexFunc(names, func(other string) bool { return codefile.Fold(other) == folded })
	if i < 0 {
		i = slices.IndexFunc(names, func(other string) bool {
			otherInfo, err := os.Lstat(filepath.Join(dir, other))
			return err == nil && os.SameFile(info, otherInfo)
		})
	}
	if i < 0 {
		return name
	}
	return names[i]
}

func (s *speller) list(dir string) (names []string) {
	entries, _ := os.ReadDir(dir) // in a directory that cannot be listed, each name counts as stored
	for _, e := range entries {
		names = append(names, e.Name())
	}

	if s.listed == nil {
		s.listed = make(map[string][]string)
	}
	s.listed[dir] = names
	return names
}

// maxNameCache is the longest wait for the kernel's cache of names. FUSE caches a name for one second by default.
const maxNameCache = 3 * time.Second

// awaitNameCache waits until the files that were removed no longer appear under the new spellings of their names. On
// a FUSE file system that ignores case, the kernel caches each spelling separately.
func awaitNameCache(removed []*result) {
	isCached := func(f *result) bool {
		return f.respelled != "" && !exists(f.path) && exists(f.respelled)
	}
	for end := time.Now().Add(maxNameCache); slices.ContainsFunc(removed, isCached) && time.Now().Before(end); {
		time.Sleep(tickPollInterval) //nolint:forbidigo // the kernel does not announce that a name has expired
	}
}
