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

	"github.com/zorilla-grid/zorilla/launcher/workload/packages/conda"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A File is one file of a [Set]. Src is its local path, and Dst is its slash-separated path in the set.
type File struct{ Src, Dst string }

// A Set holds the files that a host of one platform needs to install the packages.
type Set struct {
	Files []File
	Bytes int64 // total size of the files
	// Warnings describe how the installed packages will differ from those that the command uses on this
	// machine. They apply to every run that uses the set.
	Warnings []string
	// Unfit is the reason why hosts of the set's platform cannot use it, or empty. Such a set is not an error,
	// because the platform of a site is only assumed until a host asks for the packages.
	Unfit string
	// Note describes the content of a fallback for the user. It is empty for other layers.
	Note string `json:",omitempty"`
	// Digest identifies the content of an image for the user, such as "sha256:HEX". It is empty for other layers.
	Digest string `json:",omitempty"`
}

// A preparation is the state of building one [Set].
type preparation struct {
	*Layer
	ctx      context.Context
	uv       *tool // set for Python packages
	logins   logins
	conda    *conda.Settings // read on first use; see condaSettings
	platform platform
	lacks    []string
	report   func(string)
	dir      string   // temporary directory for the files that are generated
	planOnly bool     // only estimate the set, for a plan; see [preparation.planFetch]
	withheld []string // see [preparation.getenv]
	estimate Estimate
	set      Set
	recipe   install.Recipe
}

// LocalPlatform returns the platform of this machine.
func LocalPlatform() string { return install.Platform() }

// setFileName is the name of the file that describes a set in its directory.
const setFileName = "set.json"

// Prepare returns the files that a host of platform on (see [install.Platform]) needs to install the
// packages. It downloads and generates them unless they are already in the cache. The lacks argument lists
// the items that such a host was found to lack. The report function is called with a description of
// each slow step.
func (l *Layer) Prepare(ctx context.Context, on string, lacks []string, report func(string)) (*Set, error) {
	target, err := parseHostPlatform(on)
	if err != nil {
		return nil, err
	}
	lacks = slices.Sorted(slices.Values(lacks))
	dir := l.setDir(target, lacks)
	if s := l.cache.useSet(dir); s != nil {
		return s, nil
	}
	if l.delegate != nil {
		// This process can prepare a fallback itself, for example after the submitting command has exited.
		if err := l.delegate(ctx, l.Name, on, lacks); err != nil && !l.IsFallback() {
			return nil, err
		}
	}
	if _, err := OpenCache(l.cache.Dir); err != nil { // a fallback creates the cache only when it is needed
		return nil, err
	}
	lock, err := l.cache.lock(ctx, func() { report("waiting for the packages of another run or platform") })
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	if s := l.cache.useSet(dir); s != nil {
		return s, nil
	}
	temp, remove, err := l.cache.tempDir(ctx)
	if err != nil {
		return nil, err
	}
	defer remove()
	work := &preparation{Layer: l, ctx: ctx, platform: target, lacks: lacks, report: report, dir: temp}
	if err := work.run(); err != nil {
		return nil, err
	}
	if err := work.finish(dir); err != nil {
		return nil, err
	}
	return &work.set, l.cache.prune(MaxCache)
}

// parseHostPlatform parses a platform tag that a site has sent. Parts of the tag appear in paths, URLs and the
// arguments of tools, so only lower-case letters, digits and underscores are valid.
func parseHostPlatform(tag string) (platform, error) {
	if strings.Trim(tag, "abcdefghijklmnopqrstuvwxyz0123456789_") != "" {
		return platform{}, fmt.Errorf("unknown platform %q", tag)
	}
	return parsePlatform(tag)
}

// setDir returns the cache directory of the set for a platform.
func (l *Layer) setDir(on platform, lacks []string) string {
	h := sha256.New()
	fmt.Fprintf(h, "%x %s %q", l.Name[:], on, lacks)
	return l.cache.join(setsName, hex.EncodeToString(h.Sum(nil))[:32])
}

// Ready returns the [Set] of installation files for a platform if it is already in the cache, and nil
// otherwise.
func (l *Layer) Ready(on string) *Set {
	target, err := parsePlatform(on)
	if err != nil {
		return nil
	}
	return readSet(l.setDir(target, nil))
}

// warn adds a warning to the set.
func (w *preparation) warn(text string) { w.set.Warnings = append(w.set.Warnings, text) }

// add adds the local file src to the set as dst.
func (w *preparation) add(src, dst string) { w.set.Files = append(w.set.Files, File{src, dst}) }

// write adds a generated file with the given content to the set.
func (w *preparation) write(dst string, data []byte) error {
	path := filepath.Join(w.dir, url.PathEscape(dst))
	w.add(path, dst)
	return os.WriteFile(path, data, 0o600)
}

// finish writes the installation recipe and the list of files, and moves the temporary directory to dir.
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
	if err := os.WriteFile(filepath.Join(w.dir, setFileName), note, 0o600); err != nil {
		return err
	}
	removeDir(dir) // remove an incomplete result of an earlier preparation
	return os.Rename(w.dir, dir)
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
