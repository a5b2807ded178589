package changes

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Tracker compares a directory with its baseline. At most one of Watch and Lower may be set.
type Tracker struct {
	Root     *os.Root
	Baseline *Baseline
	// Enter is used as [Walker.Enter]. Nothing is reported about the entries of a directory that is not entered.
	Enter func(*Entry) bool

	// Watch, if not nil, limits the comparison to the entries for which it has received events.
	Watch *Watch
	// IsOriginal, if not nil, reports whether a regular file still has its recorded content. It is called for a file
	// that may have been written without a new stamp; see [MissesMappedWrites]. That needs a Watch.
	IsOriginal func(*Entry) bool
	// Lower, if not nil, is the lower layer of overlayfs, which Baseline records. Root is then its upper layer.
	// The overlayfs mount must have the option userxattr.
	Lower *os.Root
}

// A Kind says how an entry differs from the baseline.
type Kind uint8

// The kinds of changes. If a directory replaces another type of file or the reverse, the old entry is Removed and the
// new one is Created. Each entry below a removed directory is Removed too.
const (
	Unchanged Kind = iota // reported only for directories
	Created
	Modified
	Removed
)

// A Change is an entry that [Tracker.Scan] reports. A removed entry has only its Path.
type Change struct {
	*Entry
	Kind Kind
	Old  *File // nil if the entry was created
}

// Scan calls visit for each changed entry, and for the directories above it, in the order of a [Walker]. It may also
// report other unchanged directories. If visit returns [fs.SkipDir] for a directory that exists, its entries are skipped.
func (t *Tracker) Scan(ctx context.Context, visit func(Change) error) error {
	s := &scan{Tracker: t, report: visit}
	s.events, s.opened = t.Watch.take()
	if s.events != nil && len(s.events) == 0 {
		return nil
	}
	if t.Baseline.recent > 0 {
		s.now = Now(t.Root)
	}

	w := Walker{Enter: t.Enter, Visit: s.compare, choose: s.choose, missing: s.removed}
	return w.Walk(ctx, t.Root)
}

// A scan is the state of one call of [Tracker.Scan].
type scan struct {
	*Tracker
	report func(Change) error
	events events          // nil if any entry may have changed
	opened map[string]bool // see Watch.opened
	now    int64           // see [Now]; 0 if no stamp is recent
}

// choose selects the entries of a directory that may have changed.
func (s *scan) choose(dir *Entry) (err error) {
	dir.known = s.Baseline.Lookup(dir.Path)
	if !dir.known.isDir() {
		dir.names, err = List(dir.self)
		return err
	}

	inPartial := dir.parent == nil || dir.parent.partial
	if inPartial && s.events != nil && !s.events.replaces(dir.Path) {
		dir.partial = true
		dir.names = slices.Sorted(maps.Keys(s.events[dir.Path]))
		if dir.Path != s.Watch.listed {
			return nil
		}

		present, err := List(dir.self)
		dir.names = union(dir.names, slices.DeleteFunc(present, dir.known.has))
		return err
	}

	dir.names, err = List(dir.self)
	dir.partial = inPartial && s.Lower != nil && !isOpaque(dir.self)
	if !dir.partial {
		dir.names = union(dir.names, dir.known.names)
		s.Watch.noteScanned(dir.Path)
	}
	return err
}

// union merges two sorted lists.
func union(a, b []string) []string {
	if slices.Equal(a, b) {
		return a
	}
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// compare reports an entry that exists, unless it is an unchanged file.
func (s *scan) compare(e *Entry) error {
	old := s.Baseline.Lookup(e.Path)
	switch {
	case s.Lower != nil && isWhiteout(e.Info):
		return s.removed(e)
	case old == nil || old.isDir() != e.Info.IsDir():
		if err := s.removed(e); err != nil {
			return err
		}
		return s.report(Change{Entry: e, Kind: Created})
	case !s.isUnchanged(e, old):
		return s.report(Change{Entry: e, Kind: Modified, Old: old})
	case old.isDir():
		return s.report(Change{Entry: e, Kind: Unchanged, Old: old})
	}

	if old.digest != nil && !old.IsRecent(s.now) {
		s.Baseline.forgetDigest(old)
	}
	return nil
}

func (s *scan) isUnchanged(e *Entry, old *File) bool {
	if s.Lower == nil || old.isDir() {
		mayBeWritten := s.IsOriginal != nil && s.opened[e.Path] && old.Mode.IsRegular()
		return s.Baseline.Matches(e) && (!mayBeWritten || s.IsOriginal(e))
	}

	// An overlayfs mount copies a file to its upper layer when the file is opened for writing, even if nothing is written.
	now := StampOf(e.Info)
	sameStamp := now.Mode == old.Mode && now.Size == old.Size && now.Modified == old.Modified
	if !now.Mode.IsRegular() || !sameStamp || now.Links > 1 {
		return false
	}
	upper, err := disk.FS{Dir: e.Dir}.OpenRegular(e.Base)
	if err != nil {
		return false
	}
	defer upper.Close()
	lower, err := disk.FS{Dir: s.Lower}.OpenRegular(e.Path)
	if err != nil {
		return false
	}
	defer lower.Close()
	return disk.Equal(upper, lower, now.Size)
}

// removed reports the removal of e's path and of everything below it, as far as the baseline has them.
func (s *scan) removed(e *Entry) error {
	old := s.Baseline.Lookup(e.Path)
	if old == nil {
		return nil
	}
	if err := s.report(Change{Entry: &Entry{Path: e.Path}, Kind: Removed, Old: old}); err != nil && !errors.Is(err, fs.SkipDir) {
		return err
	}

	for _, base := range old.names {
		if err := s.removed(&Entry{Path: join(e.Path, base)}); err != nil {
			return err
		}
	}
	return nil
}
