package pytool

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

// A Lock holds the packages that a tool would install from its lock file.
type Lock struct {
	Packages []Package
	Python   string // the supported versions of Python, such as ">=3.10" or "==3.12"; may be empty
	// Stale is set if the manifest has changed since the lock was written. See also [Tool.IsStale].
	Stale bool
	// AllGroups is set if the lock does not record groups, so that Packages may include optional ones.
	AllGroups bool
}

// A Package is one locked package. If none of Git, URL and Path is set, it comes from an index.
type Package struct {
	Name    string
	Version string
	Marker  string   // the environment marker; empty means every platform
	Hashes  []string // of the package's files, such as "sha256:HEX"
	Index   Index    // zero means the default index

	Git, Commit, Subdirectory string
	URL                       string // an archive
	Path                      string // a directory or an archive, relative to the lock file
	Editable                  bool
}

// An Index is a package registry.
type Index struct{ Name, URL string }

// A Choice holds the flags of "install" that select packages. The zero value selects the default ones.
type Choice struct {
	With, Without, Only, Extras []string
	AllGroups, AllExtras        bool
	NoRoot                      bool
}

// ReadChoice parses the arguments of "install" or "sync".
func ReadChoice(args []string) (c Choice) {
	lists := map[string]*[]string{
		"--with": &c.With, "-G": &c.With, "--group": &c.With, "--categories": &c.With,
		"--without": &c.Without, "--only": &c.Only, "-E": &c.Extras, "--extras": &c.Extras,
	}
	for i, word := range args {
		flag, value := splitFlag(word)
		if flag == word && i+1 < len(args) {
			value = args[i+1]
		}
		switch flag {
		case "--all-groups":
			c.AllGroups = true
		case "--all-extras":
			c.AllExtras = true
		case "--no-root", "--no-self":
			c.NoRoot = true
		case "--dev", "-d":
			c.With = append(c.With, "develop")
		}
		if list := lists[flag]; list != nil {
			*list = append(*list, strings.Fields(strings.ReplaceAll(value, ",", " "))...)
		}
	}
	return c
}

// selects reports whether a group is installed.
func (c Choice) selects(group string, isOptional bool) bool {
	if len(c.Only) > 0 {
		return slices.Contains(c.Only, group)
	}
	return !slices.Contains(c.Without, group) && (!isOptional || c.AllGroups || slices.Contains(c.With, group))
}

// ReadLock parses the tool's lock file. The manifest may be nil.
func (t *Tool) ReadLock(lock, manifest []byte, choice Choice) (*Lock, error) {
	l, err := t.read(lock, manifest, choice)
	if err != nil {
		return nil, err
	}
	for i, p := range l.Packages {
		if p.Name == "" || p.Version+p.Git+p.URL+p.Path == "" {
			return nil, fmt.Errorf("the package %q has no name or no version", p.Name)
		}
		if strings.HasPrefix(p.Index.URL, "https://pypi.org/simple") { // the user's settings may name a mirror
			l.Packages[i].Index = Index{}
		}
	}
	return l, nil
}

// IsStale reports whether the tool finds that the manifest in dir has changed since the lock was written. It
// returns false if the tool is not installed, or if [Tool.ReadLock] makes this check.
func (t *Tool) IsStale(ctx context.Context, dir string) bool {
	if t.verify == "" {
		return false
	}
	_, err := t.ask(ctx, dir, t.verify)
	_, failed := errors.AsType[*exec.ExitError](err)
	return failed
}

// A lockedFile is an entry of "files" in poetry.lock and pdm.lock.
type lockedFile struct{ Hash string }

func hashesOf(files []lockedFile) (hashes []string) {
	for _, f := range files {
		hashes = append(hashes, f.Hash)
	}
	return hashes
}

// readPipenv parses a Pipfile.lock.
func readPipenv(lock, _ []byte, choice Choice) (*Lock, error) {
	var groups map[string]json.RawMessage
	var meta struct {
		Sources  []Index
		Requires struct {
			Python string `json:"python_version"`
		}
	}
	if err := json.Unmarshal(lock, &groups); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(groups["_meta"], &meta); err != nil {
		return nil, fmt.Errorf("_meta: %w", err)
	}
	l := new(Lock)
	if meta.Requires.Python != "" {
		l.Python = "==" + meta.Requires.Python
	}
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		if group == "_meta" || !choice.selects(group, group != "default") {
			continue
		}
		var entries map[string]struct {
			Version, Markers, Index, Git, Ref, Subdirectory, File, Path string
			Hashes                                                      []string
			Editable                                                    bool
		}
		if err := json.Unmarshal(groups[group], &entries); err != nil {
			return nil, fmt.Errorf("%s: %w", group, err)
		}
		for _, name := range slices.Sorted(maps.Keys(entries)) {
			e := entries[name]
			p := Package{
				Name:         name,
				Version:      strings.TrimLeft(e.Version, "="),
				Marker:       e.Markers,
				Hashes:       e.Hashes,
				Git:          strings.TrimPrefix(e.Git, "git+"),
				Commit:       e.Ref,
				Subdirectory: e.Subdirectory,
				Path:         cmp.Or(e.Path, e.File),
				Editable:     e.Editable,
			}
			if strings.Contains(p.Path, "://") {
				p.URL, p.Path = p.Path, ""
			}
			if i := slices.IndexFunc(meta.Sources, func(x Index) bool { return x.Name == e.Index || e.Index == "" }); i >= 0 {
				p.Index = meta.Sources[i]
			}
			l.addOnce(p)
		}
	}
	return l, nil
}

// addOnce adds a package, unless the lock has it already for another group or extra.
func (l *Lock) addOnce(p Package) {
	same := func(q Package) bool { return q.Name == p.Name && q.Marker == p.Marker }
	if !slices.ContainsFunc(l.Packages, same) {
		l.Packages = append(l.Packages, p)
	}
}

// readPDM parses a pdm.lock.
func readPDM(lock, manifest []byte, choice Choice) (*Lock, error) {
	var file struct {
		Metadata struct {
			Targets []struct {
				Python string `toml:"requires_python"`
			}
		}
		Package []struct {
			Name, Version, Marker, Git, Revision, Subdirectory, URL, Path string
			Groups                                                        []string
			Files                                                         []lockedFile
			Editable                                                      bool
		}
	}
	if err := toml.Unmarshal(lock, &file); err != nil {
		return nil, err
	}
	var project struct {
		Tool struct{ PDM struct{ Source []Index } }
	}
	_ = toml.Unmarshal(manifest, &project) // without sources, the default index is used
	extras := tableOf(manifest, "project.optional-dependencies")
	isSelected := func(group string) bool { return choice.selects(group, extras[group] != nil) }
	l := new(Lock)
	if len(file.Metadata.Targets) == 1 {
		l.Python = file.Metadata.Targets[0].Python
	}
	for _, e := range file.Package {
		if len(e.Groups) > 0 && !slices.ContainsFunc(e.Groups, isSelected) {
			continue
		}
		p := Package{
			Name:         e.Name,
			Version:      e.Version,
			Marker:       e.Marker,
			Hashes:       hashesOf(e.Files),
			Git:          e.Git,
			Commit:       e.Revision,
			Subdirectory: e.Subdirectory,
			URL:          e.URL,
			Path:         e.Path,
			Editable:     e.Editable,
		}
		if path, ok := strings.CutPrefix(p.URL, "file:///${PROJECT_ROOT}/"); ok {
			p.URL, p.Path = "", path
		}
		// The lock does not record the index of a package. A source named pypi replaces the default one.
		if i := slices.IndexFunc(project.Tool.PDM.Source, func(x Index) bool { return x.Name == "pypi" }); i >= 0 {
			p.Index = project.Tool.PDM.Source[i]
		}
		l.addOnce(p)
	}
	if name, _ := tableOf(manifest, "project")["name"].(string); tableOf(manifest, "tool.pdm")["distribution"] != false {
		l.addRoot(name, choice)
	}
	return l, nil
}

// addRoot adds the project's own package, if it has a name.
func (l *Lock) addRoot(name string, choice Choice) {
	if name != "" && !choice.NoRoot {
		l.Packages = append(l.Packages, Package{Name: name, Path: ".", Editable: true})
	}
}
