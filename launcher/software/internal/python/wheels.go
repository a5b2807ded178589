package python

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/libraries"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

// A wheelSet collects the wheels of one Python environment for a [source.Set].
type wheelSet struct {
	*Preparer
	version string // of Python, such as "3.12"
	python  string // the interpreter of the environment on this machine, which builds packages; may be empty

	wheels   []cache.File
	standIns []standIn
	changed  map[string]string // local path of each file to replace, by its path in site-packages
	removed  []string          // files to remove from site-packages
}

// newWheelSet returns an empty set of wheels for a version of Python. The caller adds wheels and the steps that
// install them, and then calls [wheelSet.finish].
func (prep *Preparer) newWheelSet(version string) *wheelSet {
	return &wheelSet{Preparer: prep, version: version, changed: make(map[string]string)}
}

// resolve calls add, which resolves versions with uv. If that may run the build backend of a package, it leaves the
// call to the run. The list local has the local packages that uv will get.
func (s *wheelSet) resolve(local []Reference, add func() error) error {
	if !s.Query.Build && !slices.ContainsFunc(local, s.o.needsBuildToLock) {
		return add()
	}
	s.Later(source.Size{Count: 1, Unsized: 1}, add)
	return s.Query.CheckBuild("locking an editable package")
}

// finish adds the list of the wheels, and the step that applies the user's changes to the environment prefix.
func (s *wheelSet) finish(prefix string) {
	s.Later(source.Size{}, func() error { return cmp.Or(s.writeList(), s.addPatch(prefix)) })
}

// writeList adds a pylock.toml that lists the wheels, which must be in the cache.
func (s *wheelSet) writeList() error {
	sent := pylock{Version: "1.0", Creator: "zorilla"}
	for _, a := range s.wheels {
		name := a.FileName()
		if isLocalBuild(name) { // other wheels declare their minimum glibc in their platform tag
			if err := s.checkWheel(a); err != nil {
				return fmt.Errorf("read %s: %w", name, err)
			}
		}
		parts := strings.SplitN(name, "-", 3)
		sent.Packages = append(sent.Packages, LockedPackage{
			Name:    pydist.Normalize(parts[0]),
			Version: parts[1],
			Wheels:  []cache.File{{Path: "wheels/" + name, Hashes: a.Hashes}},
		})
	}

	text, err := toml.Marshal(sent)
	if err != nil {
		return err
	}
	return s.Write("pylock.toml", text)
}

// addLocked adds the wheel that fits the platform best for each package. It reports all packages that have none.
func (s *wheelSet) addLocked(list []LockedPackage) error {
	var errs []error
	for _, p := range list {
		wheel, ok := best(p.wheels(), s.Host, minorOf(s.version))
		switch {
		case p.Directory != nil:
			errs = append(errs, s.addDirectory(p.Name, p.Directory))
		case ok:
			errs = append(errs, s.addWheel(wheel))
		case !s.Query.Build:
			errs = append(errs, s.noWheel(p))
		default:
			s.Later(source.Size{Count: 1, Unsized: 1}, func() error { return s.addSource(p) })
		}
	}
	return errors.Join(errs...)
}

// addWheel adds a wheel from a lock. A local wheel must still have the content that was locked.
func (s *wheelSet) addWheel(a cache.File) error {
	if strings.HasPrefix(a.URL, "file:") {
		a.Path = pydist.PathOfURL(a.URL)
	}
	if a.Path != "" && (len(a.Hashes) == 0 || localfs.IsFile(s.Cache.PathOf(a))) {
		now, err := s.LocalFile(a.Path)
		if err != nil {
			return err
		}
		if locked := a.Hashes["sha256"]; locked != "" && !strings.EqualFold(locked, now.Hashes["sha256"]) {
			name, _, _ := strings.Cut(a.FileName(), "-")
			return hint.Errorf(fmt.Errorf("%s has changed since it was locked", a.Path), "update the lock file, for example with uv lock --upgrade-package %s", name)
		}
		a = now
	}
	s.wheels = append(s.wheels, a)
	return s.Download(s.access, a, "wheels/"+a.FileName())
}

// noWheel returns the error for a package that has no wheel for the platform.
func (s *wheelSet) noWheel(p LockedPackage) error {
	name := strings.TrimSpace(p.Name + " " + p.Version)
	if len(p.wheels()) == 0 {
		return hint.Errorf(fmt.Errorf("%s has no wheel, so it must be built from source", name), source.BuildHint)
	}
	return hint.Errorf(fmt.Errorf("%s has no wheel for Python %s on %v", name, s.version, s.Host), "try another version of %s", p.Name)
}

// zorillaDistribution is the name of Zorilla's own Python package. Only its modules are sent, because its wheel
// contains programs for this machine, and a registry may have a different package of that name.
const zorillaDistribution = "zorilla-grid"

// isPure reports whether an installed package runs on any platform.
func isPure(d *pydist.Dist) bool { return d.Name == zorillaDistribution || d.Tag() == pydist.PureTag }

// addEnvironment adds the packages of a lock together with those that are installed in env, as an inexact
// "uv sync" would combine them. The list wanted has the locked packages for the platform, and all has those for
// every platform. If synced is set, env is known to match the lock.
func (s *wheelSet) addEnvironment(env *pydist.Env, wanted, all []LockedPackage, synced bool) error {
	published := make(map[string][]cache.File)
	var dists, unlocked []*pydist.Dist
	var missing []LockedPackage
	for _, p := range wanted {
		d := env.Named(p.Name)
		switch {
		case d == nil, p.Version != "" && p.Version != d.Version, !synced && (d.Direct || p.isDirect()):
			missing = append(missing, p)
		default:
			dists = append(dists, d)
			published[d.Name] = p.wheels()
		}
	}

	locked := slices.Concat(all, wanted)
	for _, d := range env.Dists {
		if !slices.ContainsFunc(locked, func(p LockedPackage) bool { return pydist.Normalize(p.Name) == d.Name }) {
			unlocked = append(unlocked, d)
		}
	}
	if s.o.uv.has("--exact") && !synced {
		unlocked = nil
	}

	if env.Site != "" && s.o.environmentVersion(env.Prefix) == s.version {
		s.python = filepath.Join(BinOf(env.Prefix), "python")
	}
	return errors.Join(s.addLocked(missing), s.addDists(dists, published), s.addInstalled(unlocked, env))
}

// addInstalled adds packages of env that no lock describes.
func (s *wheelSet) addInstalled(dists []*pydist.Dist, env *pydist.Env) error {
	if len(dists) == 0 {
		return nil
	}
	published := s.lookUp(dists)
	if err := s.Ctx.Err(); err != nil {
		return err
	}
	if s.Host.IsLikeThisMachine() {
		return s.addDists(dists, published)
	}
	return s.addForOtherSystem(dists, published, env)
}

// lookUp returns the wheels that registries offer for the installed version of each compiled package. It omits
// the packages that no registry has, and those whose registry cannot be reached.
func (s *wheelSet) lookUp(dists []*pydist.Dist) map[string][]cache.File {
	dists = slices.DeleteFunc(slices.Clone(dists), func(d *pydist.Dist) bool { return d.Direct || isPure(d) })
	if len(dists) > 0 {
		s.Report("looking up the installed versions in the package index")
	}

	found := make([][]LockedPackage, len(dists))
	var g errgroup.Group
	g.SetLimit(cache.MaxDownloads)
	for i, d := range dists {
		g.Go(func() (err error) {
			found[i], err = s.compileList(s.version, []string{d.Name + "==" + d.Version}, "--no-deps", "--no-build")
			return err
		})
	}
	_ = g.Wait() // the installed files are sent instead

	published := make(map[string][]cache.File)
	for i, d := range dists {
		if len(found[i]) == 1 && found[i][0].Version == d.Version {
			published[d.Name] = found[i][0].Wheels
		}
	}
	return published
}

// platformRequirement matches a dependency that applies only to some platforms, and captures its name.
var platformRequirement = lazyregexp.New(`^([\w.-]+)[^;]*;.*\b(sys_platform|platform_system|platform_machine|os_name)\b`)

// addForOtherSystem is like addDists, for another operating system or processor. It also adds the dependencies
// that the packages have only there, and omits those that exist only for this machine.
func (s *wheelSet) addForOtherSystem(dists []*pydist.Dist, published map[string][]cache.File, env *pydist.Env) error {
	var pins, lacking []string
	conditional := make(map[string]bool)
	for _, d := range env.Dists {
		pins = append(pins, d.Name+"=="+d.Version)
	}

	for _, d := range dists {
		for _, requirement := range d.Requires() {
			m := platformRequirement.FindStringSubmatch(requirement)
			if m == nil || strings.Contains(requirement, "extra ==") {
				continue
			}
			conditional[pydist.Normalize(m[1])] = true
			if env.Named(m[1]) == nil {
				lacking = append(lacking, requirement)
			}
		}
	}

	dists = slices.DeleteFunc(slices.Clone(dists), func(d *pydist.Dist) bool {
		_, available := best(published[d.Name], s.Host, minorOf(s.version))
		leftOut := conditional[d.Name] && !isPure(d) && !available
		if leftOut {
			s.Warn(fmt.Sprintf("%s %s is left out for %v, because it is a dependency only on some platforms and has no wheel there", d.Name, d.Version, s.Host))
		}
		return leftOut
	})

	if err := s.addDists(dists, published); err != nil || len(lacking) == 0 {
		return err
	}
	constraints, err := s.tempList(pins)
	if err != nil {
		return err
	}
	return s.resolve(nil, func() error {
		more, err := s.compileList(s.version, lacking, "--constraints", constraints)
		if err != nil {
			return err
		}
		return s.addLocked(slices.DeleteFunc(more, func(p LockedPackage) bool { return env.Named(p.Name) != nil || s.hasWheel(p.Name) }))
	})
}

// hasWheel reports whether the set has a wheel of the named package.
func (s *wheelSet) hasWheel(name string) bool {
	return slices.ContainsFunc(s.wheels, func(a cache.File) bool {
		stem, _, _ := strings.Cut(a.FileName(), "-")
		return pydist.Normalize(stem) == name
	})
}

// addDists adds installed packages. The map published has the wheels that registries offer for each name.
func (s *wheelSet) addDists(dists []*pydist.Dist, published map[string][]cache.File) error {
	if len(dists) > 0 {
		s.Report("packing the installed packages")
	}

	var errs []error
	for _, d := range dists {
		wheel, ok := best(published[d.Name], s.Host, minorOf(s.version))
		switch {
		case s.Ctx.Err() != nil:
			return s.Ctx.Err()
		case d.Source != "":
			errs = append(errs, s.addEditable(d))
		case isPure(d):
			errs = append(errs, s.pack(d, pydist.PureTag))
		case ok: // a published wheel is smaller, and needs no time for packing
			errs = append(errs, s.addWheel(wheel))
			s.standIns = append(s.standIns, standIn{d, wheel})
		default:
			errs = append(errs, s.pack(d, d.Tag()))
		}
	}
	return errors.Join(errs...)
}

// addEditable adds an editable package that is installed.
func (s *wheelSet) addEditable(d *pydist.Dist) error {
	if !localfs.IsDir(d.Source) {
		text := fmt.Sprintf("the editable package %s is left out, because its directory %s does not exist", d.Name, d.Source)
		s.Warn(hint.Add(text, fmt.Sprintf("run pip uninstall %s", d.Name)))
		return nil
	}
	modules, inCopy, err := s.o.modulesInCopy(d)
	if err != nil {
		return err
	}
	if !inCopy {
		return s.build(d.Name, d.Source)
	}
	libraries.CheckExtensions(s.Plan, d.Name, modules, s.Query.Root)
	return s.pack(d, d.Tag())
}

// compression is the typical ratio of the size of a package's files to the size of its wheel.
const compression = 3

// pack adds a wheel with the given compatibility tag that has the installed files of a package.
func (s *wheelSet) pack(d *pydist.Dist, tag string) error {
	name := d.WheelName(tag)
	if err := s.checkCompiled(name); err != nil {
		return err
	}
	files, err := d.Files()
	if err != nil {
		return err
	}

	size := source.Size{Count: 1}
	for _, f := range files {
		size.Bytes += f.Size / compression
	}
	s.Later(size, func() error {
		path, err := s.Cache.Put("", func(to io.Writer) error {
			return d.Pack(to, pydist.PackOptions{Project: s.Query.Copied(), NoScripts: d.Name == zorillaDistribution})
		})
		if err != nil {
			return fmt.Errorf("pack the installed files of %s: %w", d.Name, err)
		}
		return s.addWheel(cache.File{Name: name, Hashes: map[string]string{"sha256": filepath.Base(path)}})
	})
	return nil
}
