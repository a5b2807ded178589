package packages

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
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pydist"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A standIn is a published wheel that hosts install in place of the files of an installed package.
type standIn struct {
	dist  *pydist.Dist
	wheel artefact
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
		if pydist.IsCompiled(name) && !s.platform.isLikeThisMachine() {
			compiled = append(compiled, name)
			continue
		}
		s.checkExtensions(name, []string{file}, env.Site)
		s.changed[name] = file
		if !isPathFile(name) {
			continue
		}
		for _, path := range pydist.PathsIn(file) {
			if _, inside := s.opts.inCopy(path); !inside && isDir(path) {
				text := fmt.Sprintf("%s adds %s to the module search path, but that directory is not sent", name, path)
				s.warn(hint.Add(text, fmt.Sprintf("install it as a package: pip install -e %s", path)))
			}
		}
	}
	if len(compiled) > 0 {
		s.warn(fmt.Sprintf("files that were added to site-packages are left out, because they do not run on %v: %s", s.platform, someOf(compiled)))
	}
	if !hasOwnDirectory(env, s.opts.Root) {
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
		if isCompiled && !s.platform.isLikeThisMachine() {
			compiled = append(compiled, name)
			continue
		}
		s.checkExtensions(name, []string{file}, env.Prefix)
		s.changed[sitePrefix+name] = file
	}
	if len(compiled) > 0 {
		text := fmt.Sprintf("files that were added to %s are left out, because they do not run on %v: %s", filepath.Base(env.Prefix), s.platform, someOf(compiled))
		s.warn(hint.Add(text, "if conda has the program, add --with NAME"))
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
	same, err := d.IsFrom(s.cache.fileOf(in.wheel))
	if err != nil {
		return err
	}
	if !same && (isLocalBuild(d.Tag()) || slices.Equal(tagsOf(d.WheelName(d.Tag())), tagsOf(in.wheel.fileName()))) {
		text := fmt.Sprintf("workers get the published wheel of %s %s, which differs from the build that is installed here", d.Name, d.Version)
		s.warn(hint.Add(text, "to send your build, install it by its path or URL: pip install --force-reinstall --no-deps PATH"))
	}
	changed, removed, err := d.Changes()
	if err != nil {
		return err
	}
	s.removed = append(s.removed, removed...)
	for _, name := range changed {
		if pydist.IsCompiled(name) && !same {
			s.warn(fmt.Sprintf("%s differs on %v, because the change to the compiled file %s cannot be applied there", d.Name, s.platform, name))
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

//go:embed python_patch.py
var patchScript []byte

// patchSteps adds the changed files to the set, and returns the steps that apply them to the environment prefix.
// The wheels must be in the cache.
func (s *wheelSet) patchSteps(prefix string) ([]install.Step, error) {
	for _, in := range s.standIns {
		if err := s.addChanges(in); err != nil {
			return nil, fmt.Errorf("compare %s with its wheel: %w", in.dist.Name, err)
		}
	}
	if len(s.changed)+len(s.removed) == 0 {
		return nil, nil
	}
	removed, err := json.Marshal(append([]string{}, s.removed...))
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(s.writeChanged("changed.zip"), s.write("removed.json", removed), s.write("patch.py", patchScript)); err != nil {
		return nil, err
	}
	site := prefix + "/lib/python" + s.version + "/site-packages"
	return []install.Step{{Argv: []string{prefix + "/bin/python", "-I", "-S", "patch.py", site, "changed.zip", "removed.json"}}}, nil
}

// writeChanged adds a zip file with the changed files to the set.
func (s *wheelSet) writeChanged(dst string) error {
	f, err := os.Create(filepath.Join(s.dir, dst))
	if err != nil {
		return err
	}
	defer f.Close()
	s.add(f.Name(), dst)
	archive := pydist.NewArchive(f)
	for _, name := range slices.Sorted(maps.Keys(s.changed)) {
		var edit func(string) string
		if isPathFile(name) {
			edit = func(text string) string { return pydist.Relocate(name, text, s.opts.copied()) }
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
