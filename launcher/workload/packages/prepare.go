package packages

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A File is one of a set: where it is here, and its slash path in the set.
type File struct{ Src, Dst string }

// A Set is what a host of one platform needs to install packages.
type Set struct {
	Files []File
	Bytes int64 // of all
}

// preparation is the making of a set.
type preparation struct {
	*Packages
	ctx      context.Context
	uv       *tool // of Python packages
	logins   logins
	platform platform
	lacks    []string
	tell     func(string)
	dir      string // for files of its own
	planned  bool   // only the size is wanted
	set      Set
	recipe   install.Recipe
}

// Here is the platform of this machine.
func Here() string { return install.Platform() }

// setNote is the name of what is noted of a set.
const setNote = "set.json"

// Prepare makes the set for a platform, see [install.Platform]; lacks names what such a host was
// found to lack. What was made before is taken as it is. Tell is told what takes long.
func (p *Packages) Prepare(ctx context.Context, on string, lacks []string, tell func(string)) (*Set, error) {
	made, err := parsePlatform(on)
	if err != nil {
		return nil, err
	}
	lacks = slices.Sorted(slices.Values(lacks))
	dir := p.setDir(made, lacks)
	if s := p.cache.useSet(dir); s != nil {
		return s, nil
	}
	if p.delegate != nil {
		if err := p.delegate(ctx, on, lacks); err != nil {
			return nil, err
		}
	}
	lock, err := p.cache.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	if s := p.cache.useSet(dir); s != nil {
		return s, nil
	}
	temp, err := os.MkdirTemp(p.cache.at(setsName), "new-")
	if err != nil {
		return nil, err
	}
	defer removeDir(temp)
	work := &preparation{Packages: p, ctx: ctx, platform: made, lacks: lacks, tell: tell, dir: temp}
	if err := p.source.prepare(work); err != nil {
		return nil, fmt.Errorf("%s: %w", p.source.label(), err)
	}
	if err := work.finish(dir); err != nil {
		return nil, err
	}
	return &work.set, p.cache.prune(MaxCache)
}

// setDir is where the set for a platform is kept.
func (p *Packages) setDir(on platform, lacks []string) string {
	h := sha256.New()
	fmt.Fprintf(h, "%x %s %q", p.name, on.uv(), lacks)
	return p.cache.at(setsName, hex.EncodeToString(h.Sum(nil))[:32])
}

// Ready returns the set for a platform if it was made before, else nil.
func (p *Packages) Ready(on string) *Set {
	made, err := parsePlatform(on)
	if err != nil {
		return nil
	}
	return readSet(p.setDir(made, nil))
}

// Plan returns how much a platform needs, in bytes, as far as that is known without fetching
// it; the error is what it lacks.
func (p *Packages) Plan(ctx context.Context, on string) (int64, error) {
	made, err := parsePlatform(on)
	if err != nil {
		return 0, err
	}
	dir, err := os.MkdirTemp(p.cache.at(setsName), "new-")
	if err != nil {
		return 0, err
	}
	defer removeDir(dir)
	work := &preparation{Packages: p, ctx: ctx, platform: made, tell: func(string) {}, dir: dir, planned: true}
	if err := p.source.prepare(work); err != nil {
		return 0, fmt.Errorf("%s: %w", p.source.label(), err)
	}
	return work.set.Bytes, nil
}

// add puts a file into the set.
func (w *preparation) add(src, dst string) { w.set.Files = append(w.set.Files, File{src, dst}) }

// write puts a file with a content of its own into the set.
func (w *preparation) write(dst string, data []byte) error {
	path := filepath.Join(w.dir, url.PathEscape(dst))
	w.add(path, dst)
	return os.WriteFile(path, data, 0o600)
}

// finish writes the recipe and gives the set its final place.
func (w *preparation) finish(dir string) error {
	recipe, err := json.Marshal(w.recipe)
	if err != nil {
		return err
	}
	if err := w.write(install.RecipeName, recipe); err != nil {
		return err
	}
	for i, f := range w.set.Files {
		size, err := sizeOf(f.Src)
		if err != nil {
			return err
		}
		w.set.Bytes += size
		if name, ok := strings.CutPrefix(f.Src, w.dir+string(filepath.Separator)); ok {
			w.set.Files[i].Src = filepath.Join(dir, name)
		}
	}
	note, err := json.Marshal(w.set)
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(w.dir, setNote), note, 0o600); err != nil {
		return err
	}
	removeDir(dir) // one that is not whole any more
	return os.Rename(w.dir, dir)
}

// readSet returns a set that was made before; nil when it, or a file of it, is not there.
func readSet(dir string) *Set {
	data, err := os.ReadFile(filepath.Join(dir, setNote))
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
