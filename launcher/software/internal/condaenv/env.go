// Package condaenv implements the sources for conda environments: installed ones, environment.yml and lock files.
//
// An installed environment may have been created by conda, mamba, micromamba or pixi, which all describe it in its
// conda-meta directory. This package never changes one.
//
//	Finder       finds the environments that a command would use
//	Read         lists the packages of an environment
//	Env.Changes  lists the files that differ from those packages
//	Env.Port     chooses the same versions for another platform
package condaenv

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
)

const metaDir = "conda-meta"

// An Env is an installed environment.
type Env struct {
	Prefix   string    // the environment's directory
	Packages []Package // sorted by the names of their records
	history  string    // the text of conda-meta/history
}

// A Package is the record of an installed package.
type Package struct {
	conda.Package

	Archive   string `json:"package_tarball_full_path"`
	Extracted string `json:"extracted_package_dir"`

	Timestamp int64    `json:"timestamp"` // when the package was built, in seconds or milliseconds since 1970
	Files     []string `json:"files"`
	PathsData struct {
		Paths []pathRecord `json:"paths"`
	} `json:"paths_data"`

	installed time.Time // when the record was written
}

// A pathRecord describes one file of a package.
type pathRecord struct {
	Path            string `json:"_path"`
	Type            string `json:"path_type"`
	Size            int64  `json:"size_in_bytes"`
	SHA256          string `json:"sha256"`           // of the file in the archive
	InstalledSHA256 string `json:"sha256_in_prefix"` // of the file after the installer has put the prefix into it
	Placeholder     string `json:"prefix_placeholder"`
}

// Read reads the records of the environment in the directory prefix.
func Read(prefix string) (*Env, error) {
	entries, err := os.ReadDir(filepath.Join(prefix, metaDir))
	if err != nil {
		return nil, err
	}

	e := &Env{Prefix: prefix}
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) != ".json" {
			continue
		}
		info, err := entry.Info()
		if err != nil {
			return nil, err
		}
		p := Package{installed: info.ModTime()}
		if err := readJSON(filepath.Join(prefix, metaDir, entry.Name()), &p); err != nil {
			return nil, err
		}
		if p.Name != "" { // other tools store their own files in the directory
			e.Packages = append(e.Packages, p)
		}
	}

	history, _ := os.ReadFile(filepath.Join(prefix, metaDir, "history")) // the file is optional
	e.history = string(history)
	return e, nil
}

func readJSON(path string, v any) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, v); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	return nil
}

// CachedArchive returns the path of the package's archive in the user's package cache, or "" if it is not there.
func (p *Package) CachedArchive() string {
	// micromamba records the archive's path with the wrong extension.
	for _, path := range []string{filepath.Join(filepath.Dir(p.Extracted), p.FileName()), p.Archive} {
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && filepath.IsAbs(path) {
			return path
		}
	}
	return ""
}

// Channels returns the URLs of the channels that the packages come from. The most used channel comes first.
func (e *Env) Channels() []string {
	count := make(map[string]int)
	for _, p := range e.Packages {
		if i := strings.LastIndex(p.URL, "/"+p.Subdir+"/"); i > 0 {
			count[p.URL[:i]]++
		}
	}
	return slices.SortedFunc(maps.Keys(count), func(a, b string) int { return cmp.Or(count[b]-count[a], cmp.Compare(a, b)) })
}

// systemOf maps the virtual packages that stand for an operating system to the prefixes of its platforms.
var systemOf = map[string][]string{"__linux": {"linux-"}, "__osx": {"osx-"}, "__win": {"win-"}, "__unix": {"linux-", "osx-"}}

// Fits reports whether the installed builds run on a platform such as "linux-64" with glibc 2.glibcMinor.
func (e *Env) Fits(subdir string, glibcMinor int) bool {
	for _, p := range e.Packages {
		if p.Subdir != "noarch" && p.Subdir != subdir {
			return false
		}
		if minor, _ := conda.GlibcNeeded([]conda.Package{p.Package}); minor > glibcMinor {
			return false
		}
		for _, spec := range p.Depends {
			systems, ok := systemOf[conda.NameOf(spec)]
			if ok && !slices.ContainsFunc(systems, func(s string) bool { return strings.HasPrefix(subdir, s) }) {
				return false
			}
		}
	}
	return true
}

// VariablesDir is the directory in which packages declare variables, relative to the prefix.
const VariablesDir = "etc/conda/env_vars.d"

// Variables returns the environment variables that are configured for the environment prefix, by its
// packages and by "conda env config vars".
func Variables(prefix string) (map[string]string, error) {
	var state struct {
		Variables map[string]string `json:"env_vars"`
	}
	dir := filepath.Join(prefix, VariablesDir)
	entries, _ := os.ReadDir(dir) // few environments have the directory
	for _, entry := range entries {
		if err := readJSON(filepath.Join(dir, entry.Name()), &state.Variables); err != nil {
			return nil, err
		}
	}
	err := readJSON(filepath.Join(prefix, metaDir, "state"), &state)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	// "conda env config vars unset" leaves this marker.
	maps.DeleteFunc(state.Variables, func(_, value string) bool { return value == "***unset***" })
	return state.Variables, nil
}
