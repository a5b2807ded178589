package condafile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// oldestPixiLock is the oldest format version of pixi.lock that is supported.
const oldestPixiLock = 4

// A pixiEntry is a package of a pixi.lock, or an environment's reference to a package.
type pixiEntry struct {
	// One of these fields has the package's location. Before format version 6, packages use URL or Path.
	Conda       string
	CondaSource string `yaml:"conda_source"`
	PyPI        string
	URL         string
	Path        string

	Name, Version string
	SHA256, MD5   string
	Size          int64
	Depends       []string
}

func (e pixiEntry) location() string { return cmp.Or(e.Conda, e.CondaSource, e.PyPI, e.URL, e.Path) }

// ParsePixiLock parses a pixi.lock, and returns the lock of each environment by its name.
//
// A workspace may declare several variants of one platform, such as linux-64 with and without CUDA. An
// environment that has several gets the first one. For each such environment, the map variants has the
// name of the chosen variant.
func ParsePixiLock(data []byte) (locks map[string]Lock, variants map[string]string, err error) {
	type platform struct{ Name, Subdir string }
	var file struct {
		Version      int
		Platforms    []platform
		Environments map[string]struct{ Packages map[string][]pixiEntry }
		Packages     []pixiEntry
	}

	if err := unmarshal(data, &file); err != nil {
		return nil, nil, err
	}
	if file.Version < oldestPixiLock {
		return nil, nil, fmt.Errorf("the file has format version %d, but the oldest supported version is %d", file.Version, oldestPixiLock)
	}

	details := make(map[string]pixiEntry)
	for _, entry := range file.Packages {
		details[entry.location()] = entry
	}

	locks = make(map[string]Lock)
	variants = make(map[string]string)
	for name, environment := range file.Environments {
		platforms := file.Platforms
		if len(platforms) == 0 { // the list is new in format version 7
			for _, subdir := range slices.Sorted(maps.Keys(environment.Packages)) {
				platforms = append(platforms, platform{Name: subdir})
			}
		}

		lock := make(Lock)
		if len(environment.Packages) == 0 { // an environment without packages lists no platform
			lock[NoArch] = nil
		}

		chosen := make(map[string]string)
		for _, p := range platforms {
			references, locked := environment.Packages[p.Name]
			subdir := cmp.Or(p.Subdir, p.Name)
			switch {
			case !locked: // the environment is not locked for this platform
			case chosen[subdir] != "":
				variants[name] = chosen[subdir]
			default:
				chosen[subdir] = p.Name
				if lock[subdir], err = pixiPackages(references, details); err != nil {
					return nil, nil, err
				}
			}
		}

		locks[name] = lock
	}
	return locks, variants, nil
}

// pixiPackages returns the packages that an environment refers to. The keys of details are locations.
func pixiPackages(references []pixiEntry, details map[string]pixiEntry) (list []Package, err error) {
	for _, reference := range references {
		location := reference.location()
		entry := details[location]
		var p Package
		switch {
		case reference.PyPI != "":
			p = Package{Kind: PyPI, Name: entry.Name, Version: entry.Version, Location: strings.TrimPrefix(location, "direct+")}
		case strings.HasSuffix(location, ".conda") || strings.HasSuffix(location, ".tar.bz2"):
			if p, err = condaPackageAt(location); err != nil {
				return nil, err
			}
		default:
			name, _, _ := strings.Cut(reference.CondaSource, "[") // NAME[HASH] @ LOCATION
			p = Package{Kind: CondaSource, Name: cmp.Or(entry.Name, name)}
		}

		p.SHA256 = entry.SHA256
		p.MD5 = entry.MD5
		p.Size = entry.Size
		p.Depends = entry.Depends
		list = append(list, p)
	}
	return list, nil
}
