package staging

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// maxLinkBytes limits the memory for the links of one file set.
const maxLinkBytes = 256 << 20

// setLinks holds the symbolic links of a file set, up to [maxLinkBytes]. The zero value holds none.
type setLinks struct {
	targets map[string]string // by path
	bytes   int
}

// add records an entry if it is a link.
func (l *setLinks) add(f *wire.File) {
	if f.Mode&wire.ModeLink == 0 || l.bytes > maxLinkBytes {
		return
	}
	if l.targets == nil {
		l.targets = make(map[string]string)
	}
	l.targets[f.Path] = f.Link
	l.bytes += len(f.Path) + len(f.Link)
}

func (l *setLinks) target(name string) string { return l.targets[name] }

// reach returns the paths that the selected links need.
func (l *setLinks) reach(selects func(name string) bool) *tree.Reach {
	return tree.NewReach(tree.ReachQuery{Links: slices.Collect(maps.Keys(l.targets)), Target: l.target, Selects: selects})
}

// Reach returns the paths that a download gets besides those that only selects; see [Request.Only].
func (s *Set) Reach(only func(name string) bool) *tree.Reach {
	var links setLinks
	for f := range s.All() {
		links.add(f)
	}
	return links.reach(only)
}

// visitAll calls visit for each entry of the file set, from the first one. It does not advance l.
func (l *listing) visitAll(ctx context.Context, visit func(*wire.File)) error {
	again := listing{get: l.get, grouped: l.grouped, first: l.first, parts: l.parts, times: l.times}
	for {
		next, err := again.next(ctx)
		if err != nil || next == nil {
			return err
		}
		for i := range next.files {
			visit(&next.files[i])
		}
	}
}

// reach is like [Set.Reach].
func (l *listing) reach(ctx context.Context, only func(name string) bool) (*tree.Reach, error) {
	if only == nil {
		return nil, nil
	}
	var links setLinks
	if err := l.visitAll(ctx, links.add); err != nil {
		return nil, err
	}
	return links.reach(only), nil
}

// A LooseLink is a symbolic link among results whose target is not among them, or is a directory. It may lead to an input
// of the program.
type LooseLink struct {
	Name string // the link's path in the file set
	End  string // the path that its target would have in the file set
	// ToDir is set if the file set has a directory at End. That lacks the inputs that the program found in it.
	ToDir bool
}

// loose returns those of the links that end at a path which the file set lacks, or at a directory, in order.
func (l *setLinks) loose(ctx context.Context, set *listing) ([]LooseLink, error) {
	var list []LooseLink
	ends := make(map[string]bool) // true for a directory
	for name := range l.targets {
		if end, _, ok := tree.Follow(name, l.target); ok && end != "" {
			list = append(list, LooseLink{Name: name, End: end})
			ends[end] = false
		}
	}
	if len(list) == 0 {
		return nil, nil
	}

	err := set.visitAll(ctx, func(f *wire.File) {
		if _, isEnd := ends[f.Path]; isEnd && f.Mode&wire.ModeDir != 0 {
			ends[f.Path] = true
		} else {
			delete(ends, f.Path)
		}
	})
	for i := range list {
		list[i].ToDir = ends[list[i].End]
	}
	list = slices.DeleteFunc(list, func(link LooseLink) bool {
		_, isLoose := ends[link.End]
		return !isLoose || strings.HasPrefix(link.Name, link.End+"/")
	})
	slices.SortFunc(list, func(a, b LooseLink) int { return strings.Compare(a.Name, b.Name) })
	return list, err
}
