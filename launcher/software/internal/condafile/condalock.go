package condafile

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// installedCategories are the categories that "conda-lock install" installs by default.
var installedCategories = []string{"main", "dev"}

// IsCondaLock reports whether data looks like a file of conda-lock, and not like an environment.yml.
func IsCondaLock(data []byte) bool { return bytes.Contains(data, []byte("\npackage:")) }

// ParseCondaLock parses a conda-lock.yml. The result has the packages that "conda-lock install" installs by
// default, which are those of the categories main and dev.
func ParseCondaLock(data []byte) (lock Lock, err error) {
	var file struct {
		Version  int
		Metadata struct{ Platforms []string }
		Package  []struct {
			Name, Version, Manager, Platform, URL, Category string

			Hash         struct{ MD5, SHA256 string }
			Dependencies map[string]string
		}
	}

	if err := unmarshal(data, &file); err != nil {
		return nil, err
	}
	if file.Version != 1 {
		return nil, fmt.Errorf("the file has format version %d, but only version 1 is supported", file.Version)
	}

	lock = make(Lock)
	for _, platform := range file.Metadata.Platforms {
		lock[platform] = nil
	}

	seen := make(map[[2]string]bool) // a package that is in several categories has an entry for each
	for _, entry := range file.Package {
		if !slices.Contains(installedCategories, cmp.Or(entry.Category, "main")) {
			continue
		}

		key := [2]string{entry.Platform, entry.URL}
		if seen[key] {
			continue
		}
		seen[key] = true

		p := Package{Kind: PyPI, Name: entry.Name, Version: entry.Version, Location: commitAsFragment(entry.URL)}
		if entry.Manager != "pip" {
			if p, err = condaPackageAt(entry.URL); err != nil {
				return nil, err
			}
			for _, name := range slices.Sorted(maps.Keys(entry.Dependencies)) {
				p.Depends = append(p.Depends, strings.TrimSpace(name+" "+entry.Dependencies[name]))
			}
		}

		p.MD5 = entry.Hash.MD5
		p.SHA256 = entry.Hash.SHA256
		lock[entry.Platform] = append(lock[entry.Platform], p)
	}
	return lock, nil
}
