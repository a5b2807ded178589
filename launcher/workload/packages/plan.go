package packages

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// An Estimate describes the [Set] of a layer, as far as that is known without a download.
type Estimate struct {
	Exact    bool  // the set is prepared; otherwise the sizes omit the tools that install the packages
	Count    int   // number of packages; 0 if the set does not consist of package files
	Bytes    int64 // total size
	Download int64 // bytes that are not on this machine yet
	Unsized  int   // number of packages that are not on this machine, and whose size is unknown

	// Files has the sizes of the files that other sets may contain too, by a name that identifies the content.
	Files    map[string]int64
	Warnings []string // see [Set]
	Digest   string   // see [Set]
}

// Plan estimates the set for a platform without downloading packages. It returns an error if some package is
// not available for the platform.
func (l *Layer) Plan(ctx context.Context, on string) (Estimate, error) {
	if set := l.Ready(on); set != nil {
		return l.Describe(set), nil
	}
	target, err := parsePlatform(on)
	if err != nil {
		return Estimate{}, err
	}
	dir, remove, err := l.cache.tempDir(ctx)
	if err != nil {
		return Estimate{}, err
	}
	defer remove()
	work := &preparation{Layer: l, ctx: ctx, platform: target, report: func(string) {}, dir: dir, planOnly: true}
	work.estimate.Files = make(map[string]int64)
	if err := work.run(); err != nil {
		return Estimate{}, err
	}
	work.estimate.Bytes = work.set.Bytes
	work.estimate.Digest = work.set.Digest
	work.estimate.Warnings = work.set.Warnings
	return work.estimate, nil
}

// planFetch adds packages to the estimate. A plan calls it in place of [preparation.fetch].
func (w *preparation) planFetch(list []artefact) {
	for _, a := range list {
		cached := w.cache.fileOf(a)
		size, err := sizeOf(cached)
		if err != nil && a.Path != "" {
			size, err = sizeOf(a.Path)
		}
		if err != nil {
			size = a.Size
			w.estimate.Download += size
		}
		if size == 0 {
			w.estimate.Unsized++
		}
		w.estimate.Count++
		w.estimate.Files[filepath.Base(cached)] = size
		w.set.Bytes += size
	}
}

// Describe returns the exact [Estimate] for a prepared set of the layer.
func (l *Layer) Describe(set *Set) Estimate {
	e := Estimate{Exact: true, Bytes: set.Bytes, Files: make(map[string]int64), Warnings: set.Warnings, Digest: set.Digest}
	for _, f := range set.Files {
		hasSuffix := func(suffix string) bool { return strings.HasSuffix(f.Dst, suffix) }
		if slices.ContainsFunc([]string{".whl", ".conda", ".tar.bz2", ".tgz"}, hasSuffix) {
			e.Count++
		}
		if dir := filepath.Dir(f.Src); dir == l.cache.join(filesName) || dir == l.cache.join(toolsName) {
			e.Files[filepath.Base(f.Src)], _ = sizeOf(f.Src) // a file that was just evicted counts as empty
		}
	}
	return e
}

// InstalledHere reports whether an earlier job on this machine has installed the layer.
func (l *Layer) InstalledHere() bool {
	store := install.Store{Dir: l.cache.Installed()}
	return store.Has(install.NameOf(l.Name, LocalPlatform()))
}

// DescribePlatform describes a platform tag for the user, such as "Linux on x86_64 with glibc 2.36". It returns
// "" for an invalid tag.
func DescribePlatform(tag string) string {
	p, err := parseHostPlatform(tag)
	if err != nil {
		return ""
	}
	return p.String()
}

// SameSystem reports whether two platform tags have the same operating system and processor.
func SameSystem(a, b string) bool {
	p, _ := parsePlatform(a) // an invalid tag differs from every valid one
	q, _ := parsePlatform(b)
	return p.family == q.family && p.machine == q.machine
}
