package packages

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/conda"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/condafile"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pydist"
)

// A condaLockSource is a locked conda environment: a conda-lock.yml, explicit lists, or one environment of a
// pixi.lock.
type condaLockSource struct {
	o     *Options
	name  string // the label
	dir   string // directory of the lock file
	lock  condafile.Lock
	added []string // conda packages to install in addition
	// addPlatform is the hint for a platform that the lock lacks. PLATFORM stands for the platform's name.
	addPlatform string
}

// explicitLists are the names of the files that "conda-lock --kind explicit" writes.
var explicitLists = []string{"conda-linux-64.lock", "conda-linux-aarch64.lock", "conda-osx-arm64.lock", "conda-osx-64.lock", "conda-win-64.lock"}

// condaLockFile returns the source for the project's conda-lock.yml or explicit lists. It returns nil if there
// are none.
func (o *Options) condaLockFile() (source, error) {
	path := o.nearest(append([]string{"conda-lock.yml", "conda-lock.yaml"}, explicitLists...)...)
	if path == "" {
		return nil, nil
	}
	return o.readCondaLock(path)
}

// isCondaLock reports whether a file is a lock file of conda-lock or an explicit list.
func isCondaLock(path string) bool {
	if !isYAML(path) && !slices.Contains([]string{".txt", ".lock"}, filepath.Ext(path)) {
		return false
	}
	data, _ := readSmall(path) // the parser for another type of file reports the error
	return condafile.IsExplicit(data) || isYAML(path) && condafile.IsCondaLock(data)
}

// readCondaLock returns the source for the conda-lock.yml or explicit list at path.
func (o *Options) readCondaLock(path string) (*condaLockSource, error) {
	s := &condaLockSource{o: o, name: filepath.Base(path), dir: filepath.Dir(path)}
	if !isYAML(path) {
		return s, s.readExplicitLists()
	}
	data, err := readSmall(path)
	if err != nil {
		return nil, err
	}
	if s.lock, err = condafile.ParseCondaLock(data); err != nil {
		return nil, unreadable(path, err)
	}
	s.addPlatform = "add PLATFORM to the platforms in environment.yml, or run conda-lock --platform PLATFORM"
	return s, nil
}

// readExplicitLists reads the list that s names. If conda-lock wrote that list, it also reads the lists for the
// other platforms.
func (s *condaLockSource) readExplicitLists() error {
	names := []string{s.name}
	s.addPlatform = "make a list for PLATFORM: conda-lock --kind explicit --platform PLATFORM"
	if slices.Contains(explicitLists, s.name) {
		names = slices.DeleteFunc(slices.Clone(explicitLists), func(name string) bool { return !isFile(filepath.Join(s.dir, name)) })
	}
	s.name = strings.Join(names, ", ")
	s.lock = make(condafile.Lock)
	for _, name := range names {
		data, err := readSmall(filepath.Join(s.dir, name))
		if err != nil {
			return err
		}
		one, err := condafile.ParseExplicit(data)
		if err != nil {
			return unreadable(name, err)
		}
		maps.Copy(s.lock, one)
	}
	return nil
}

func (s *condaLockSource) label() string      { return labelWith(s.name, s.added) }
func (s *condaLockSource) programs() Programs { return AnyProgram }

// extended implements [extensibleSource].
func (s *condaLockSource) extended(specs []string) source {
	larger := *s
	larger.added = specs
	return &larger
}

// identify implements [source].
func (s *condaLockSource) identify(w io.Writer) error {
	fmt.Fprintf(w, "%v\n", s.lock)
	if len(s.added) > 0 {
		s.o.identifyCondaSettings(w)
	}
	local := make(map[string]condafile.Kind)
	for _, list := range s.lock {
		for _, p := range list {
			if file := s.localFile(p); file != "" {
				local[file] = p.Kind
			}
		}
	}
	for _, file := range slices.Sorted(maps.Keys(local)) {
		if local[file] == condafile.PyPI {
			s.o.identifyLocal(w, reference{path: file, editable: true})
		} else {
			fmt.Fprintln(w, file, fileStamp(file)) // an archive may be rebuilt under the same name
		}
	}
	return nil
}

// localFile returns the path of a package that is a file or directory on this machine, and "" for any other.
func (s *condaLockSource) localFile(p condafile.Package) string {
	file := pydist.PathOfURL(p.Location)
	if strings.Contains(file, "://") {
		return ""
	}
	return absolute(s.dir, file)
}

// prepare implements [source].
func (s *condaLockSource) prepare(w *preparation) error {
	if err := s.addPackages(w); err != nil {
		return err
	}
	w.activateConda(condaPrefix)
	return nil
}

// has reports whether the lock has packages for a platform.
func (s *condaLockSource) has(on platform) bool {
	_, ok := s.lock[on.conda()]
	_, portable := s.lock[condafile.NoArch]
	return ok || portable
}

// addPackages adds the locked packages for the platform to the set.
func (s *condaLockSource) addPackages(w *preparation) error {
	subdir := w.platform.conda()
	if !s.has(w.platform) {
		others := cmp.Or(strings.Join(slices.Sorted(maps.Keys(s.lock)), ", "), "no platform")
		return hint.Errorf(fmt.Errorf("the lock file has packages for %s, but the site needs %s", others, subdir),
			"%s", strings.ReplaceAll(s.addPlatform, "PLATFORM", subdir))
	}
	locked, ok := s.lock[subdir]
	if !ok {
		locked = s.lock[condafile.NoArch]
	}
	var list []condaPackage
	var pypi []lockedPackage
	for _, p := range locked {
		p.Location = os.Expand(p.Location, w.getenv)
		switch p.Kind {
		case condafile.Conda:
			list = append(list, s.condaPackage(p))
		case condafile.PyPI:
			pypi = append(pypi, s.pythonPackage(p))
		case condafile.CondaSource:
			return hint.Errorf(fmt.Errorf("pixi builds the package %s from source, which sites cannot do", p.Name),
				"build it with pixi build, and make the workspace depend on the resulting .conda file")
		}
	}
	list, err := s.extend(w, list)
	if err != nil {
		return err
	}
	if err := w.addConda(list, condaPrefix); err != nil {
		return err
	}
	return w.addLockedPython(pypi, pythonIn(list), condaPrefix)
}

// extend resolves the added packages together with the locked ones. Those keep their builds, unless an added
// package replaces them.
func (s *condaLockSource) extend(w *preparation, locked []condaPackage) ([]condaPackage, error) {
	if len(s.added) == 0 {
		return locked, nil
	}
	request := condaRequest{Specs: slices.Clone(s.added)}
	for _, p := range locked {
		if !slices.ContainsFunc(s.added, func(spec string) bool { return conda.NameOf(spec) == p.Name && spec != p.Name }) {
			request.Specs = append(request.Specs, p.Name+"="+p.Version+"="+p.Build)
		}
		channel, ok := strings.CutSuffix(p.URL, "/"+p.Subdir+"/"+path.Base(p.URL))
		if ok && !slices.Contains(request.Channels, channel) {
			request.Channels = append(request.Channels, channel)
		}
	}
	request.Channels = append(request.Channels, "conda-forge")
	return w.solveConda(request)
}

// condaPackage converts a conda package of the lock.
func (s *condaLockSource) condaPackage(p condafile.Package) condaPackage {
	return condaPackage{
		Name:    p.Name,
		Version: p.Version,
		Build:   p.Build,
		Subdir:  p.Subdir,
		Depends: p.Depends,
		URL:     p.Location,
		Path:    s.localFile(p),
		SHA256:  p.SHA256,
		MD5:     p.MD5,
		Size:    p.Size,
	}
}

// pythonPackage converts a PyPI package of the lock.
func (s *condaLockSource) pythonPackage(p condafile.Package) lockedPackage {
	locked := lockedPackage{Name: p.Name, Version: p.Version}
	if repository, ok := strings.CutPrefix(p.Location, "git+"); ok {
		repository, commit, _ := strings.Cut(repository, "#")
		repository, query, _ := strings.Cut(repository, "?")
		values, _ := url.ParseQuery(query) // an invalid parameter is left out
		locked.VCS = &lockedCommit{URL: repository, Commit: commit, Subdirectory: values.Get("subdirectory")}
		return locked
	}
	file := artefact{URL: p.Location, Hashes: map[string]string{"sha256": p.SHA256}}
	if local := s.localFile(p); local != "" {
		file = artefact{Path: local, Hashes: file.Hashes}
	}
	switch {
	case file.Path != "" && isDir(file.Path):
		locked.Directory = &lockedDirectory{Path: file.Path, Editable: true}
	case strings.HasSuffix(file.fileName(), ".whl"):
		locked.Wheels = []artefact{file}
	default:
		locked.Sdist = &file
	}
	return locked
}
