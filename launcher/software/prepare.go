package software

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A Set holds the files that a host of one platform needs to install the packages of a layer.
type Set = source.Set

// An Estimate describes the [Set] of a layer, as far as that is known without a download.
type Estimate struct {
	source.Size
	Exact    bool     // the set is prepared; otherwise the sizes omit the tools that install the packages
	Warnings []string // see [Set]
	Digest   string   // see [Set]
}

// Plan estimates the set for a platform without downloading packages. It returns an error if some package is
// not available for the platform.
func (l *Layer) Plan(ctx context.Context, on string) (Estimate, error) {
	if set := l.Ready(on); set != nil {
		judged, err := l.judge(set)
		if err != nil {
			return Estimate{}, err
		}
		return l.describe(judged), nil
	}
	host, err := platform.Parse(on)
	if err != nil {
		return Estimate{}, err
	}

	if _, err := cache.Open(l.cache.Dir); err != nil {
		return Estimate{}, err
	}
	p, err := l.newPlan(ctx, host, func(string) {})
	if err != nil {
		return Estimate{}, err
	}
	defer p.Close()
	if s, ok := l.source.(source.Probing); ok {
		p.Lacks = []string{s.Lacks()}
	}

	if err := l.explain(p, l.source.Plan(p)); err != nil {
		return Estimate{}, err
	}
	set, err := l.judge(&p.Set)
	if err != nil {
		return Estimate{}, err
	}
	return Estimate{Size: p.Estimate(), Warnings: set.Warnings, Digest: set.Digest}, nil
}

// judge returns an error if the program uses an item of the set's differences. Otherwise it returns a copy of the set
// that has them among its warnings.
func (l *Layer) judge(set *Set) (*Set, error) {
	warnings, err := l.query.Judge(append(slices.Clip(set.Differences), l.query.Compare(set.Listing))...)
	if err != nil {
		return nil, err
	}
	judged := *set
	judged.Warnings = slices.Concat(set.Warnings, warnings)
	return &judged, nil
}

// Prepare returns the files that a host of platform on (see [install.Platform]) needs to install the
// packages. It downloads and generates them unless they are already in the cache. The lacks argument lists
// the items that such a host was found to lack. The report function is called with a description of
// each slow step. It is an error if the program uses a package that would differ from this machine's.
func (l *Layer) Prepare(ctx context.Context, on string, lacks []string, report func(string)) (*Set, error) {
	host, err := platform.ParseTag(on)
	if err != nil {
		return nil, err
	}
	lacks = slices.Sorted(slices.Values(lacks))
	dir := l.setDir(host, lacks)
	if s := l.useSet(dir); s != nil {
		return l.judge(s)
	}
	if l.delegate != nil {
		// This process can prepare a fallback itself, for example after the submitting command has exited.
		if err := l.delegate(ctx, l.Name, on, lacks); err != nil && !l.IsFallback() {
			return nil, err
		}
	}

	if _, err := cache.Open(l.cache.Dir); err != nil {
		return nil, err
	}
	set, err := l.build(ctx, dir, host, lacks, report)
	if err != nil {
		return nil, err
	}
	if err := l.cache.Prune(MaxCache, func(dir string) bool { return readSet(dir) != nil }); err != nil {
		return nil, err
	}
	return l.judge(set)
}

// build prepares the set that belongs in dir, unless another run does that first.
func (l *Layer) build(ctx context.Context, dir string, host platform.Platform, lacks []string, report func(string)) (*Set, error) {
	unlock, err := l.cache.Lock(ctx, dir, func() { report("waiting for another run that prepares the same packages") })
	if err != nil {
		return nil, err
	}
	defer unlock()
	if s := l.useSet(dir); s != nil {
		return s, nil
	}

	p, err := l.newPlan(ctx, host, report)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	p.Lacks = lacks

	if err := l.source.Plan(p); err != nil {
		return nil, l.explain(p, err)
	}
	if _, err := l.judge(&p.Set); err != nil { // refuse before the downloads
		return nil, err
	}
	if err := l.explain(p, p.Execute()); err != nil {
		return nil, err
	}
	if err := storeSet(p, dir); err != nil {
		return nil, err
	}
	return &p.Set, nil
}

// newPlan returns an empty plan for the layer. The caller must close it.
func (l *Layer) newPlan(ctx context.Context, host platform.Platform, report func(string)) (*source.Plan, error) {
	temp, remove, err := l.cache.TempDir(ctx)
	if err != nil {
		return nil, err
	}

	p := &source.Plan{
		Ctx:       ctx,
		Query:     l.query,
		Name:      l.Name,
		From:      l.From,
		Host:      host,
		Report:    report,
		Untrusted: l.isUntrusted(),
		Tools:     l.query.Tools,
		Cache:     l.cache,
		Dir:       filepath.Join(temp, "set"),
		Scratch:   filepath.Join(temp, "scratch"),
	}
	p.Defer(remove)
	p.Tools.Scratch = p.Scratch
	if !p.Untrusted {
		p.Tools = p.Tools.ForUser()
	}

	if err := cmp.Or(os.Mkdir(p.Dir, 0o700), os.Mkdir(p.Scratch, 0o700)); err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// explain adds the hints for the user to an error of the layer's plan. The error may be nil.
func (l *Layer) explain(p *source.Plan, err error) error {
	if err = p.Explain(err); err == nil || l.Image != "" || len(l.query.Command) == 0 {
		return err
	}
	return l.query.WithDoubt(err)
}

// setFileName is the name of the file that describes a set in its directory.
const setFileName = "set.json"

// storeSet writes the recipe and the list of files of an executed plan, and moves its generated files to dir.
func storeSet(p *source.Plan, dir string) error {
	recipe, err := json.Marshal(p.Recipe)
	if err != nil {
		return err
	}
	if err := p.Write(install.RecipeName, recipe); err != nil {
		return err
	}

	for i, f := range p.Set.Files {
		size, err := localfs.Size(f.Src)
		if err != nil {
			return err
		}
		p.Set.Bytes += size
		if name, ok := strings.CutPrefix(f.Src, p.Dir+string(filepath.Separator)); ok {
			p.Set.Files[i].Src = filepath.Join(dir, name)
		}
	}

	note, err := json.Marshal(p.Set)
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(p.Dir, setFileName), note, 0o600); err != nil {
		return err
	}
	localfs.RemoveDir(dir) // an incomplete result of an earlier preparation
	return os.Rename(p.Dir, dir)
}

// readSet returns the cached set in dir, or nil if the set or one of its files is missing.
func readSet(dir string) *Set {
	data, err := os.ReadFile(filepath.Join(dir, setFileName))
	s := new(Set)
	if err != nil || json.Unmarshal(data, s) != nil {
		return nil
	}
	for _, f := range s.Files {
		if _, err := os.Stat(f.Src); errors.Is(err, os.ErrNotExist) {
			return nil
		}
	}
	return s
}

// useSet is like readSet, and marks the set's files as recently used.
func (l *Layer) useSet(dir string) *Set {
	s := readSet(dir)
	if s != nil {
		for _, f := range s.Files {
			l.cache.Use(f.Src)
		}
	}
	return s
}

// describe returns the exact [Estimate] for a prepared set of the layer.
func (l *Layer) describe(set *Set) Estimate {
	e := Estimate{Size: source.Size{Bytes: set.Bytes}, Exact: true, Warnings: set.Warnings, Digest: set.Digest}
	for _, f := range set.Files {
		hasSuffix := func(suffix string) bool { return strings.HasSuffix(f.Dst, suffix) }
		if slices.ContainsFunc([]string{".whl", ".conda", ".tar.bz2", ".tgz"}, hasSuffix) {
			e.Count++
		}
	}
	return e
}

// setDir returns the cache directory of the set for a platform.
func (l *Layer) setDir(on platform.Platform, lacks []string) string {
	// Older versions of Zorilla stored differences as warnings, which cannot be judged. Their other sets stay in use.
	// Resolving one again would need the network, and could give the rest of a sweep newer versions.
	older := l.setDirIn("", on, lacks)
	if s := readSet(older); s != nil && len(s.Warnings) == 0 {
		return older
	}
	return l.setDirIn("2 ", on, lacks)
}

// setDirIn is like [Layer.setDir], for one format of sets.
func (l *Layer) setDirIn(format string, on platform.Platform, lacks []string) string {
	h := sha256.New()
	fmt.Fprintf(h, "%s%x %s %q", format, l.Name[:], on, lacks)
	return l.cache.Join(cache.Sets, hex.EncodeToString(h.Sum(nil))[:32])
}

// Ready returns the [Set] of installation files for a platform if it is already in the cache, and nil
// otherwise.
func (l *Layer) Ready(on string) *Set {
	target, err := platform.Parse(on)
	if err != nil {
		return nil
	}
	return readSet(l.setDir(target, nil))
}

// InstalledHere reports whether an earlier job on this machine has installed the layer.
func (l *Layer) InstalledHere() bool {
	store := install.Store{Dir: l.cache.Installed()}
	return store.Has(install.NameOf(l.Name, LocalPlatform()))
}
