package condaenv

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// maxScanners is the number of directories that are read at the same time.
const maxScanners = 8

// ignoredDirs are the directories of an environment that hold caches, credentials, or the other environments
// of a conda installation.
var ignoredDirs = []string{"pkgs", "envs", "conda-bld", "condabin", "condarc.d", "var/cache", "var/log", "var/run"}

// scan returns the files and symbolic links of the environment prefix, by slash-separated path. It omits
// ignoredDirs and Python's bytecode. It also omits the files directly in prefix and its hidden directories,
// which hold settings such as .condarc.
func scan(prefix string) (map[string]fs.FileInfo, error) {
	var mu sync.Mutex
	files := make(map[string]fs.FileInfo)
	var g errgroup.Group
	g.SetLimit(maxScanners)

	var read func(dir string) error
	read = func(dir string) error {
		entries, err := os.ReadDir(filepath.Join(prefix, dir))
		if dir != "" && errors.Is(err, fs.ErrPermission) {
			return nil // the user's programs cannot read the directory either
		}
		for _, entry := range entries {
			name := path.Join(dir, entry.Name())
			switch {
			case dir == "" && (!entry.IsDir() || name[0] == '.'), entry.Name() == "__pycache__": // skip the top-level files, hidden directories and bytecode
			case !entry.IsDir():
				if info, err := entry.Info(); err == nil { // ignore a file that has just been removed
					mu.Lock()
					files[name] = info
					mu.Unlock()
				}
			case slices.Contains(ignoredDirs, name): // the directory is not part of the environment
			case !g.TryGo(func() error { return read(name) }):
				err = cmp.Or(err, read(name))
			}
		}
		return err
	}

	err := read("")
	return files, cmp.Or(g.Wait(), err)
}

// Fingerprint writes the name, size and modification time of each file of the environment prefix to w. It
// reads no file.
func Fingerprint(w io.Writer, prefix string) error {
	files, err := scan(prefix)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if path.Dir(name) == metaDir && path.Ext(name) != ".json" && path.Base(name) != "state" {
			continue // tools rewrite their notes here without changing the environment
		}
		fmt.Fprintf(w, "%s\x00%d %d\n", name, files[name].Size(), files[name].ModTime().UnixNano())
	}
	return err
}

// A Change is a file in which an environment differs from its packages.
type Change struct {
	Path    string   // slash-separated, and relative to the prefix
	Owner   *Package // the package that installed the file; nil if the file was added in another way
	Removed bool
}

// Changes returns the files that were added, modified or removed after the packages were installed, sorted by
// path. It reads only the files whose size or modification time suggests a change.
func (e *Env) Changes(ctx context.Context) ([]Change, error) {
	files, err := scan(e.Prefix)
	if err != nil {
		return nil, err
	}

	spelling := e.layout().spellings(files)
	changes := make(map[string]Change)
	intact := make(map[string]bool) // several packages may install one file, so one match is enough
	for i := range e.Packages {
		p := &e.Packages[i]
		records := p.pathRecords()
		for _, name := range p.Files {
			if ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}

			recorded := filepath.ToSlash(name)
			name = cmp.Or(spelling[strings.ToLower(recorded)], recorded)
			file := filepath.Join(e.Prefix, name)
			info, found := files[name]
			switch {
			case !found && path.Ext(name) != ".pyc" && isMissing(file):
				changes[name] = Change{Path: name, Owner: p, Removed: true}
			case found && p.isModified(records[recorded], file, info):
				changes[name] = Change{Path: name, Owner: p}
			default:
				intact[name] = true
			}
		}
	}

	var list []Change
	for name := range files {
		if _, owned := changes[name]; !owned && path.Dir(name) != metaDir {
			changes[name] = Change{Path: name}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		if !intact[name] {
			list = append(list, changes[name])
		}
	}
	return list, nil
}

func isMissing(file string) bool {
	_, err := os.Lstat(file)
	return errors.Is(err, fs.ErrNotExist)
}

// pathRecords returns the records of the package's files, by their paths in the environment.
func (p *Package) pathRecords() map[string]pathRecord {
	// For a pure Python package, conda records the paths of the archive, which lack the Python version.
	pythonDir := ""
	for _, name := range p.Files {
		if dir, _, ok := strings.Cut(filepath.ToSlash(name), "/site-packages/"); ok {
			pythonDir = dir
			break
		}
	}
	records := make(map[string]pathRecord)
	for _, r := range p.PathsData.Paths {
		if strings.HasPrefix(r.Path, "site-packages/") {
			r.Path = path.Join(pythonDir, r.Path)
		}
		records[strings.Replace(r.Path, "python-scripts/", "bin/", 1)] = r
	}
	return records
}

// isModified reports whether a file differs from the one that the package installed.
func (p *Package) isModified(r pathRecord, file string, info fs.FileInfo) bool {
	if !info.Mode().IsRegular() {
		return r.Type == "hardlink" && info.ModTime().After(p.installed)
	}
	relocated := r.Placeholder != "" || (r.InstalledSHA256 != "" && r.InstalledSHA256 != r.SHA256)
	switch {
	case r.SHA256 == "" || relocated:
		// The installer has written this file before the record, and has not always recorded its hash.
		return info.ModTime().After(p.installed) && !hasSum(file, r.InstalledSHA256)
	case info.Size() != r.Size && r.Size != 0 && r.Type == "hardlink":
		return true
	}
	// Compare with the time of the build, because environments share their files by hard links. A file may
	// therefore have been changed through another environment before this one was created.
	return info.ModTime().After(p.built()) && !hasSum(file, r.SHA256)
}

// built returns when the package was built, or a time in 1970 if that is unknown.
func (p *Package) built() time.Time {
	const maxSeconds = 253402300799 // the year 9999; conda uses the same threshold
	if p.Timestamp > maxSeconds {
		return time.UnixMilli(p.Timestamp)
	}
	return time.Unix(p.Timestamp, 0)
}

// hasSum reports whether a file can be read and has the given SHA-256.
func hasSum(file, sum string) bool {
	f, err := os.Open(file)
	if err != nil {
		return false
	}
	defer f.Close()
	h := sha256.New()
	_, err = io.Copy(h, f)
	return err == nil && hex.EncodeToString(h.Sum(nil)) == sum
}
