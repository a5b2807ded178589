package pydist

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/staging/unpack"
)

// maxLinks limits the symbolic links to directories that a walk follows in one path, and thus ends loops.
const maxLinks = 2

// walk calls visit for the file dir/name, or for each file below it if it is a directory. The names are
// slash-separated. Like Python, it follows symbolic links. It skips cached bytecode.
func walk(dir, name string, links int, visit func(name string, info fs.FileInfo)) error {
	file := filepath.Join(dir, filepath.FromSlash(name))
	info, err := os.Lstat(file)
	if err == nil && info.Mode()&fs.ModeSymlink != 0 {
		links++
		info, err = os.Stat(file)
	}

	switch {
	case errors.Is(err, fs.ErrNotExist), links > maxLinks, path.Base(name) == cacheDir:
		return nil
	case err != nil:
		return err
	case info.Mode().IsRegular():
		visit(name, info)
		return nil
	case !info.IsDir():
		return nil
	}

	entries, err := os.ReadDir(file)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if err := walk(dir, path.Join(name, entry.Name()), links, visit); err != nil {
			return err
		}
	}
	return nil
}

// maxWalks limits the directories that [Env.Fingerprint] reads concurrently.
const maxWalks = 8

// Fingerprint writes to w a digest that changes whenever a file in site-packages is added, removed or changed.
// It uses only the names, sizes and modification times of the files.
func (e *Env) Fingerprint(w io.Writer) error {
	if e.Site == "" {
		return nil
	}

	entries, err := os.ReadDir(e.Site)
	if err != nil {
		return err
	}
	entries = slices.DeleteFunc(entries, func(entry fs.DirEntry) bool { return entry.Name() == cacheDir })

	sums := make([][]byte, len(entries))
	var g errgroup.Group
	g.SetLimit(maxWalks)
	for i, entry := range entries {
		g.Go(func() error {
			h := sha256.New()
			err := walk(e.Site, entry.Name(), 0, func(name string, info fs.FileInfo) {
				fmt.Fprintln(h, name, info.Size(), info.ModTime().UnixNano())
			})
			sums[i] = h.Sum(nil)
			return err
		})
	}

	err = g.Wait()
	fmt.Fprintf(w, "%x\n", sums)
	return err
}

// ofVirtualenv lists the files that virtualenv and uv put into every new environment.
var ofVirtualenv = []string{"_virtualenv.py", "_virtualenv.pth", ".lock"}

// Strays returns the files in site-packages that no package lists, relative to that directory.
func (e *Env) Strays() (names []string, err error) {
	if e.Site == "" {
		return nil, nil
	}

	known := make(map[string]bool)
	for _, name := range ofVirtualenv {
		known[name] = true
	}
	for _, d := range e.Dists {
		files, err := d.Files()
		if err != nil {
			return nil, err
		}
		for _, f := range files {
			known[f.Name] = true
		}
		known[filepath.Base(d.Info)] = true
	}

	err = walk(e.Site, "", 0, func(name string, _ fs.FileInfo) {
		top, _, _ := strings.Cut(name, "/")
		if !known[name] && !known[top] && !strings.HasSuffix(top, ".virtualenv") {
			names = append(names, name)
		}
	})
	return names, err
}

// ofTools matches the paths in a virtual environment that are not additions of the user, or must not leave this
// machine: the interpreter, the library directory, the clones of pip, and scripts and settings that may hold tokens.
var ofTools = lazyregexp.New(`^(\..*|pyvenv\.cfg|CACHEDIR\.TAG|pip\.(conf|ini)|pip-selfcheck\.json|uv\.toml|lib64|src|Lib|Scripts|(lib|include)/(python|pypy)[\d.]*\w?|` +
	`bin/((python|pypy|pydoc|𝜋thon)[\d.]*\w?|(lib)?pypy.*|(?i:(pre|post)?(de)?activate)([._].*)?|get_env_details))$`)

// WalkPrefix calls visit for the files of a virtual environment that are outside site-packages, except those that
// come with every environment. The names are slash-separated, and relative to the environment.
func (e *Env) WalkPrefix(visit func(name string, info fs.FileInfo)) error {
	var walkDir func(dir string) error
	walkDir = func(dir string) error {
		entries, err := os.ReadDir(filepath.Join(e.Prefix, dir))
		if err != nil {
			return err
		}
		for _, entry := range entries {
			name := path.Join(dir, entry.Name())
			switch {
			case ofTools.MatchString(name): // the tools that made the environment own this entry
			case name == "bin" || name == "lib" || name == "include":
				err = walkDir(name)
			default:
				err = walk(e.Prefix, name, 0, visit)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	return walkDir("")
}

// Additions returns the names from [Env.WalkPrefix] that no package lists, such as data files and copied programs.
func (e *Env) Additions() (names []string, err error) {
	known := make(map[string]bool)
	for _, d := range e.Dists {
		files, err := d.Files()
		if err != nil {
			return nil, err
		}
		for _, f := range files {
			known[d.Path(f)] = true
		}
	}
	err = e.WalkPrefix(func(name string, _ fs.FileInfo) {
		if !known[filepath.Join(e.Prefix, filepath.FromSlash(name))] {
			names = append(names, name)
		}
	})
	return names, err
}

// Changes returns the package's files in site-packages that were changed or removed after the installation.
// It reads all of them.
func (d *Dist) Changes() (changed, removed []string, err error) {
	files, err := d.Files()
	if err != nil {
		return nil, nil, err
	}
	for _, f := range files {
		if !filepath.IsLocal(f.Name) || !strings.HasPrefix(f.Hash, hashPrefix) {
			continue
		}
		switch sum, err := hashFile(d.Path(f)); {
		case errors.Is(err, fs.ErrNotExist):
			removed = append(removed, f.Name)
		case err != nil:
			return nil, nil, err
		case sum != strings.TrimRight(f.Hash, "="):
			changed = append(changed, f.Name)
		}
	}
	return changed, removed, nil
}

const hashPrefix = "sha256="

// recordHash formats a SHA-256 for a RECORD.
func recordHash(sum []byte) string { return hashPrefix + base64.RawURLEncoding.EncodeToString(sum) }

func hashFile(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	_, err = io.Copy(h, f)
	return recordHash(h.Sum(nil)), err
}

// IsFrom reports whether the package was installed from the wheel at the given path.
func (d *Dist) IsFrom(wheel string) (bool, error) {
	installed, err := d.Files()
	if err != nil {
		return false, err
	}

	z, err := unpack.OpenZip(wheel)
	if err != nil {
		return false, err
	}
	defer z.Close()

	records, _ := fs.Glob(z, "*.dist-info/RECORD") // the pattern is valid
	if len(records) != 1 {
		return false, nil
	}
	record, err := fs.ReadFile(z, records[0])
	if err != nil {
		return false, err
	}
	packed, err := parseRecord(record)
	if err != nil {
		return false, err
	}

	hashes := make(map[string]string)
	for _, f := range installed {
		hashes[f.Name] = strings.TrimRight(f.Hash, "=")
	}
	return !slices.ContainsFunc(packed, func(f File) bool {
		top, _, _ := strings.Cut(f.Name, "/")
		return !strings.HasSuffix(top, ".data") && hashes[f.Name] != strings.TrimRight(f.Hash, "=")
	}), nil
}
