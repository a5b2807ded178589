package python

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/libraries"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A standIn is a published wheel that hosts install in place of the files of an installed package.
type standIn struct {
	dist  *pydist.Dist
	wheel cache.File
}

// addStrays adds the files in the environment that belong to no package.
func (s *wheelSet) addStrays(env *pydist.Env) error {
	names, err := env.Strays()
	if err != nil {
		return err
	}
	var compiled []string
	for _, name := range names {
		file := filepath.Join(env.Site, filepath.FromSlash(name))
		if pydist.IsCompiled(name) && !s.Host.IsLikeThisMachine() {
			compiled = append(compiled, name)
			continue
		}
		libraries.CheckExtensions(s.Plan, name, []string{file}, env.Site)
		s.changed[name] = file
		if !isPathFile(name) {
			continue
		}
		for _, path := range pydist.PathsIn(file) {
			if _, inside := s.Query.InCopy(path); !inside && localfs.IsDir(path) {
				text := fmt.Sprintf("%s adds %s to the module search path, but that directory is not sent", name, path)
				s.Warn(hint.Add(text, fmt.Sprintf("install it as a package: pip install -e %s", path)))
			}
		}
	}
	if len(compiled) > 0 {
		s.Warn(fmt.Sprintf("files that were added to site-packages are left out, because they do not run on %v: %s", s.Host, format.SomeOf(compiled)))
	}
	if !hasOwnDirectory(env, s.Query.Root) {
		return nil
	}
	return s.addAdditions(env)
}

// sitePrefix is the path of a host's environment, relative to its site-packages.
const sitePrefix = "../../../"

// addAdditions adds the files that were put into a virtual environment outside its site-packages.
func (s *wheelSet) addAdditions(env *pydist.Env) error {
	names, err := env.Additions()
	if err != nil {
		return err
	}
	var compiled []string
	for _, name := range names {
		file := filepath.Join(env.Prefix, filepath.FromSlash(name))
		isCompiled := pydist.IsCompiled(name) || path.Dir(name) == "bin" && isBinary(file)
		if isCompiled && !s.Host.IsLikeThisMachine() {
			compiled = append(compiled, name)
			continue
		}
		libraries.CheckExtensions(s.Plan, name, []string{file}, env.Prefix)
		s.changed[sitePrefix+name] = file
	}
	if len(compiled) > 0 {
		text := fmt.Sprintf("files that were added to %s are left out, because they do not run on %v: %s", filepath.Base(env.Prefix), s.Host, format.SomeOf(compiled))
		s.Warn(hint.Add(text, "if conda has the program, add --with NAME"))
	}
	return nil
}

// isBinary reports whether a file begins with bytes that a script does not have.
func isBinary(file string) bool {
	f, err := os.Open(file)
	if err != nil {
		return false
	}
	defer f.Close()
	start, _ := io.ReadAll(io.LimitReader(f, 64)) // packing the file reports the error
	return slices.Contains(start, 0)
}

// isPathFile reports whether a file in site-packages extends the module search path.
func isPathFile(name string) bool {
	return strings.HasSuffix(name, ".pth") && !strings.Contains(name, "/")
}

// addChanges adds the changes that were made to a package after its installation. It warns about the differences
// from the published wheel that it cannot send.
func (s *wheelSet) addChanges(in standIn) error {
	d := in.dist
	same, err := d.IsFrom(s.Cache.PathOf(in.wheel))
	if err != nil {
		return err
	}
	if !same && (isLocalBuild(d.Tag()) || slices.Equal(tagsOf(d.WheelName(d.Tag())), tagsOf(in.wheel.FileName()))) {
		text := fmt.Sprintf("workers get the published wheel of %s %s, which differs from the build that is installed here", d.Name, d.Version)
		s.Warn(hint.Add(text, "to send your build, install it by its path or URL: pip install --force-reinstall --no-deps PATH"))
	}
	changed, removed, err := d.Changes()
	if err != nil {
		return err
	}
	s.removed = append(s.removed, removed...)
	for _, name := range changed {
		if pydist.IsCompiled(name) && !same {
			s.Warn(fmt.Sprintf("%s differs on %v, because the change to the compiled file %s cannot be applied there", d.Name, s.Host, name))
			continue
		}
		s.changed[name] = d.Path(pydist.File{Name: name})
	}
	return nil
}

// tagsOf returns the sorted parts of the compatibility tag in the file name of a wheel.
func tagsOf(wheel string) []string {
	parts := strings.Split(strings.TrimSuffix(wheel, ".whl"), "-")
	return slices.Sorted(strings.SplitSeq(strings.Join(parts[max(0, len(parts)-3):], "."), "."))
}

//go:embed patch.py
var patchScript []byte

// addPatch adds the changed files to the set, and the step that applies them to the environment prefix.
// The wheels must be in the cache.
func (s *wheelSet) addPatch(prefix string) error {
	for _, in := range s.standIns {
		if err := s.addChanges(in); err != nil {
			return fmt.Errorf("compare %s with its wheel: %w", in.dist.Name, err)
		}
	}
	if len(s.changed)+len(s.removed) == 0 {
		return nil
	}
	removed, err := json.Marshal(append([]string{}, s.removed...))
	if err != nil {
		return err
	}
	if err := cmp.Or(s.writeChanged("changed.zip"), s.Write("removed.json", removed), s.Write("patch.py", patchScript)); err != nil {
		return err
	}
	site := prefix + "/lib/python" + s.version + "/site-packages"
	s.AddSteps(install.Step{Argv: []string{prefix + "/bin/python", "-I", "-S", "patch.py", site, "changed.zip", "removed.json"}})
	return nil
}

// writeChanged adds a zip file with the changed files to the set.
func (s *wheelSet) writeChanged(dst string) error {
	f, err := os.Create(filepath.Join(s.Dir, dst))
	if err != nil {
		return err
	}
	defer f.Close()
	s.Add(f.Name(), dst)
	archive := pydist.NewArchive(f)
	for _, name := range slices.Sorted(maps.Keys(s.changed)) {
		var edit func(string) string
		if isPathFile(name) {
			edit = func(text string) string { return pydist.Relocate(name, text, s.Query.Copied()) }
		}
		if file := s.changed[name]; path.Dir(name) == sitePrefix+"bin" && !isBinary(file) {
			edit = func(text string) string { return pydist.WithPythonOfPath(text, filepath.Dir(file)) }
		}
		if err := archive.AddFile(name, s.changed[name], edit); err != nil {
			return err
		}
	}
	return cmp.Or(archive.Close(), f.Close())
}
