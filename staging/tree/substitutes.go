package tree

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Substitute is stored in place of an entry that the file system cannot represent.
type Substitute struct {
	Reason Reason
	Path   string // the entry's path in the manifest
	Name   string // the slash-separated path of the substitute below the root
	Link   string // the original target, if the entry is a symbolic link
}

// A Reason is the kind of a [Substitute].
type Reason string

// The kinds of substitutes. The values appear in report.json and in the files [ListName].
const (
	NameTaken      Reason = "name-taken"       // the file system treats the name as that of another file
	NameInvalid    Reason = "name-invalid"     // the file system rejects the name, or would change it
	LinkChanged    Reason = "link-changed"     // a symbolic link points to the substitute of its target
	LinkCopied     Reason = "link-copied"      // a symbolic link became a copy of its target
	LinkAsText     Reason = "link-as-text"     // a symbolic link became a file with the text of its target
	HardLinkCopied Reason = "hard-link-copied" // a hard link became a separate file
)

// ListName is the file that lists the substitutes in its directory. Each line has a [Reason] and three quoted
// strings: the name of the substitute, the original name, and the target of a link.
const ListName = ".zorilla-substitutes"

const (
	listLine    = "%s %q %q %q\n"
	maxListSize = 32 << 20
)

// A substituteLog collects the substitutes of one [Writer]. It is safe for concurrent use.
type substituteLog struct {
	mu      sync.Mutex
	all     []Substitute
	renamed map[string]string // the last element of each new name, by the path in the manifest
}

func (l *substituteLog) add(reason Reason, e *Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, Substitute{reason, e.File.Path, e.Name, e.File.Link})

	if reason == NameTaken || reason == NameInvalid {
		if l.renamed == nil {
			l.renamed = make(map[string]string)
		}
		l.renamed[e.File.Path] = path.Base(e.Name)
	}
}

// Substitutes returns the substitutes that the Writer has stored. The list is complete after [Writer.Finish].
func (w *Writer) Substitutes() []Substitute { return w.log.all }

// writeLists adds each substitute to the file [ListName] in its directory. A list can already exist, because
// results that gc fetches pass through two Writers.
func (w *Writer) writeLists() error {
	slices.SortStableFunc(w.log.all, func(a, b Substitute) int { return wire.ComparePaths(a.Path, b.Path) })
	lists := make(map[string][]byte)
	for _, s := range w.log.all {
		dir, base := split(s.Name)
		lists[dir] = fmt.Appendf(lists[dir], listLine, s.Reason, base, path.Base(s.Path), s.Link)
	}

	for _, name := range slices.Sorted(maps.Keys(lists)) {
		err := w.in(name, func(dir *disk.CachedDir) error {
			old, _ := disk.ReadSmall(disk.FS{Dir: dir}, ListName) // there usually is none
			if strings.HasSuffix(string(old), string(lists[name])) {
				return nil // an earlier call has written it
			}
			return disk.ReplaceFile(dir.Root, ListName, append(old, lists[name]...), w.Policy.Umask.Limit(0o666))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Lists reads the files [ListName] of a tree on demand. A site can send such a file too, so the original names
// deserve no more trust than those in a manifest.
type Lists struct {
	Root *os.Root
	Err  error // the first error from reading a list

	dirs map[string]map[string]Substitute
}

// Lookup returns the newest record of the entry with a slash-separated name, and reports whether the entry is
// a substitute. The record's Path and Name have only the last elements.
func (l *Lists) Lookup(name string) (Substitute, bool) {
	dir, base := split(name)
	list, ok := l.dirs[dir]
	if !ok {
		var err error
		list, err = readList(l.Root, dir)
		l.Err = cmp.Or(l.Err, err)

		if l.dirs == nil {
			l.dirs = make(map[string]map[string]Substitute)
		}
		l.dirs[dir] = list
	}
	s, ok := list[base]
	return s, ok
}

// Original returns the path that an entry had in its manifest.
func (l *Lists) Original(name string) string {
	if name == "" {
		return ""
	}
	dir, base := split(name)
	if s, ok := l.Lookup(name); ok {
		base = s.Path
	}
	return join(l.Original(dir), base)
}

// readList returns the substitutes that exist in a directory, by name. It ignores invalid lines.
func readList(root *os.Root, dir string) (map[string]Substitute, error) {
	f, err := disk.FS{Dir: root}.OpenRegular(join(dir, ListName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()

	isName := func(name string) bool { return wire.ValidPath(name) && !strings.Contains(name, "/") }
	list := make(map[string]Substitute)
	lines := bufio.NewScanner(io.LimitReader(f, maxListSize))
	for lines.Scan() {
		var s Substitute
		_, err := fmt.Sscanf(lines.Text(), listLine, &s.Reason, &s.Name, &s.Path, &s.Link)
		if err != nil || !isName(s.Name) || !isName(s.Path) {
			continue
		}
		if _, err := root.Lstat(join(dir, s.Name)); err == nil {
			list[s.Name] = s
		}
	}
	return list, lines.Err()
}
