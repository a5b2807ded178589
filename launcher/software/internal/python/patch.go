package python

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/libraries"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/patch"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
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
		isCompiled := pydist.IsCompiled(name) || (path.Dir(name) == "bin" && isBinary(file))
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

// addChanges adds the changes that were made to a package after its installation. It reports the differences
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
	lost := source.Difference{
		Problem: fmt.Sprintf("your changes to compiled files of %s cannot be applied on %v", d.Name, s.Host),
		Advice:  fmt.Sprintf("to undo them, run pip install --force-reinstall --no-deps %s==%s; to use the site's own packages, add --packages none", d.Name, d.Version),
	}
	through := importsThatReach([]string{filepath.Dir(d.Info)})
	for _, name := range changed {
		if pydist.IsCompiled(name) && !same {
			lost.Items = append(lost.Items, source.Item{Text: name, Through: through(d.Name)})
			continue
		}
		s.changed[name] = d.Path(pydist.File{Name: name})
	}
	s.Differ(lost)
	return nil
}

// tagsOf returns the sorted parts of the compatibility tag in the file name of a wheel.
func tagsOf(wheel string) []string {
	parts := strings.Split(strings.TrimSuffix(wheel, ".whl"), "-")
	return slices.Sorted(strings.SplitSeq(strings.Join(parts[max(0, len(parts)-3):], "."), "."))
}

// addPatch adds the changed files to the set, and the step that applies them to the environment prefix.
// The wheels must be in the cache.
func (s *wheelSet) addPatch(prefix string) error {
	for _, in := range s.standIns {
		if err := s.addChanges(in); err != nil {
			return fmt.Errorf("compare %s with its wheel: %w", in.dist.Name, err)
		}
	}

	p := patch.New(s.Plan, "python-changes")
	site := "lib/python" + s.version + "/site-packages"
	for _, name := range slices.Concat(s.removed, slices.Sorted(maps.Keys(s.changed))) {
		at := path.Join(site, name)
		if module, ok := strings.CutSuffix(path.Base(at), ".py"); ok {
			p.Remove(fmt.Sprintf("%s/__pycache__/%s.cpython-3%d.pyc", path.Dir(at), module, minorOf(s.version)))
		}

		file := s.changed[name]
		if file == "" {
			p.Remove(at)
			continue
		}
		info, err := os.Stat(file)
		if err != nil {
			return err
		}

		switch {
		case isPathFile(name):
			p.Write(at, []byte(pydist.Relocate(name, localfs.ReadScript(file), s.Query.Copied())), info.Mode())
		case path.Dir(at) == "bin" && !isBinary(file) && info.Size() <= localfs.MaxScriptBytes:
			p.Write(at, []byte(pydist.WithPythonOfPath(localfs.ReadScript(file), filepath.Dir(file))), info.Mode())
		default:
			p.Copy(at, file, info)
		}
	}
	return p.Apply(prefix)
}
