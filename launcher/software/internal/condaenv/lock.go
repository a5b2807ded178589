package condaenv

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

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/condafile"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/python"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

// A LockSource is a locked conda environment: a conda-lock.yml, explicit lists, or one environment of a
// pixi.lock.
type LockSource struct {
	o     *Finder
	name  string // the label
	dir   string // directory of the lock file
	lock  condafile.Lock
	added []string // conda packages to install in addition
	// addPlatform is the hint for a platform that the lock lacks. PLATFORM stands for the platform's name.
	addPlatform string
}

// explicitLists are the names of the files that "conda-lock --kind explicit" writes.
var explicitLists = []string{"conda-linux-64.lock", "conda-linux-aarch64.lock", "conda-osx-arm64.lock", "conda-osx-64.lock", "conda-win-64.lock"}

// LockFile returns the source for the project's conda-lock.yml or explicit lists. It returns nil if there
// are none.
func (f *Finder) LockFile() (source.Source, error) {
	path := f.Nearest(append([]string{"conda-lock.yml", "conda-lock.yaml"}, explicitLists...)...)
	if path == "" {
		return nil, nil
	}
	return f.readLock(path)
}

// isLock reports whether a file is a lock file of conda-lock or an explicit list.
func (f *Finder) isLock(path string) bool {
	if !isYAML(path) && !slices.Contains([]string{".txt", ".lock"}, filepath.Ext(path)) {
		return false
	}
	data, _ := f.ReadText(path) // the parser for another type of file reports the error
	return condafile.IsExplicit(data) || (isYAML(path) && condafile.IsCondaLock(data))
}

// readLock returns the source for the conda-lock.yml or explicit list at path.
func (f *Finder) readLock(path string) (*LockSource, error) {
	s := &LockSource{o: f, name: filepath.Base(path), dir: filepath.Dir(path)}
	if !isYAML(path) {
		return s, s.readExplicitLists()
	}
	data, err := f.ReadText(path)
	if err != nil {
		return nil, err
	}
	if s.lock, err = condafile.ParseCondaLock(data); err != nil {
		return nil, Unreadable(path, err)
	}
	s.addPlatform = "add PLATFORM to the platforms in environment.yml, or run conda-lock --platform PLATFORM"
	return s, nil
}

// readExplicitLists reads the list that s names. If conda-lock wrote that list, it also reads the lists for the
// other platforms.
func (s *LockSource) readExplicitLists() error {
	names := []string{s.name}
	s.addPlatform = "make a list for PLATFORM: conda-lock --kind explicit --platform PLATFORM"
	if slices.Contains(explicitLists, s.name) {
		names = slices.DeleteFunc(slices.Clone(explicitLists), func(name string) bool { return !localfs.IsFile(filepath.Join(s.dir, name)) })
	}
	s.name = strings.Join(names, ", ")

	s.lock = make(condafile.Lock)
	for _, name := range names {
		data, err := s.o.ReadText(filepath.Join(s.dir, name))
		if err != nil {
			return err
		}
		one, err := condafile.ParseExplicit(data)
		if err != nil {
			return Unreadable(name, err)
		}
		maps.Copy(s.lock, one)
	}
	return nil
}

func (s *LockSource) Label() string { return source.LabelWith(s.name, s.added) }

func (s *LockSource) Programs() source.Programs { return source.AnyProgram }

// Extended implements [source.Extensible].
func (s *LockSource) Extended(specs []string) source.Source {
	larger := *s
	larger.added = specs
	return &larger
}

// Identify implements [source.Source].
func (s *LockSource) Identify(w io.Writer) error {
	fmt.Fprintf(w, "%v\n", s.lock)
	if len(s.added) > 0 {
		conda.IdentifySettings(s.o.Query, w)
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
			s.o.python.IdentifyLocal(w, python.Reference{Path: file, Editable: true})
		} else {
			fmt.Fprintln(w, file, localfs.Stamp(file)) // an archive may be rebuilt under the same name
		}
	}
	return nil
}

// localFile returns the path of a package that is a file or directory on this machine, and "" for any other.
func (s *LockSource) localFile(p condafile.Package) string {
	file := pydist.PathOfURL(p.Location)
	if strings.Contains(file, "://") {
		return ""
	}
	return localfs.Absolute(s.dir, file)
}

// Plan implements [source.Source].
func (s *LockSource) Plan(p *source.Plan) error {
	w := conda.NewPreparer(p)
	if err := s.AddPackages(w); err != nil {
		return err
	}
	w.Activate(conda.Prefix)
	return nil
}

// Has reports whether the lock has packages for a platform.
func (s *LockSource) Has(on platform.Platform) bool {
	_, ok := s.lock[conda.Subdir(on)]
	_, portable := s.lock[condafile.NoArch]
	return ok || portable
}

// AddPackages adds the locked packages for the platform to the set.
func (s *LockSource) AddPackages(w *conda.Preparer) error {
	subdir := conda.Subdir(w.Host)
	if !s.Has(w.Host) {
		others := cmp.Or(strings.Join(slices.Sorted(maps.Keys(s.lock)), ", "), "no platform")
		return hint.Errorf(fmt.Errorf("the lock file has packages for %s, but the site needs %s", others, subdir),
			"%s", strings.ReplaceAll(s.addPlatform, "PLATFORM", subdir))
	}

	locked, ok := s.lock[subdir]
	if !ok {
		locked = s.lock[condafile.NoArch]
	}

	var list []conda.Package
	var pypi []python.LockedPackage
	for _, p := range locked {
		p.Location = os.Expand(p.Location, w.Getenv)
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
	w.Set.Listing = listingOf(w.From, "FILE", list)

	if err := w.Install(list, conda.Prefix); err != nil {
		return err
	}
	return s.o.python.Preparer(w).AddLocked(pypi, conda.PythonIn(list), conda.Prefix)
}

// extend resolves the added packages together with the locked ones. Those keep their builds, unless an added
// package replaces them.
func (s *LockSource) extend(w *conda.Preparer, locked []conda.Package) ([]conda.Package, error) {
	if len(s.added) == 0 {
		return locked, nil
	}
	request := conda.Request{Specs: slices.Clone(s.added)}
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
	return w.Solve(request)
}

// condaPackage converts a conda package of the lock.
func (s *LockSource) condaPackage(p condafile.Package) conda.Package {
	return conda.Package{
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
func (s *LockSource) pythonPackage(p condafile.Package) python.LockedPackage {
	locked := python.LockedPackage{Name: p.Name, Version: p.Version}
	if repository, ok := strings.CutPrefix(p.Location, "git+"); ok {
		repository, commit, _ := strings.Cut(repository, "#")
		repository, query, _ := strings.Cut(repository, "?")
		values, _ := url.ParseQuery(query) // an invalid parameter is left out
		locked.VCS = &python.LockedCommit{URL: repository, Commit: commit, Subdirectory: values.Get("subdirectory")}
		return locked
	}

	file := cache.File{URL: p.Location, Hashes: map[string]string{"sha256": p.SHA256}}
	if local := s.localFile(p); local != "" {
		file.URL = ""
		file.Path = local
		if p.SHA256 == "" { // pixi records no hash for a local wheel
			file.Hashes = nil
		}
	}

	switch {
	case file.Path != "" && localfs.IsDir(file.Path):
		locked.Directory = &python.LockedDirectory{Path: file.Path, Editable: true}
	case strings.HasSuffix(file.FileName(), ".whl"):
		locked.Wheels = []cache.File{file}
	default:
		locked.Sdist = &file
	}
	return locked
}

// Locked returns the source for a lock that another tool has read from the directory dir. The hint addPlatform is for
// a platform that the lock lacks, with PLATFORM in place of its name.
func (f *Finder) Locked(label, dir string, lock condafile.Lock, addPlatform string) *LockSource {
	return &LockSource{o: f, name: label, dir: dir, lock: lock, addPlatform: addPlatform}
}
