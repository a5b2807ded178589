package packages

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pydist"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A wheelSet collects the wheels of one Python environment for a [Set].
type wheelSet struct {
	*preparation
	version string // of Python, such as "3.12"
	python  string // the interpreter of the environment on this machine, which builds packages; may be empty
	work    string // directory for the wheels that are packed or built

	wheels   []artefact
	standIns []standIn
	changed  map[string]string // local path of each file to replace, by its path in site-packages
	removed  []string          // files to remove from site-packages
}

// addWheels calls fill to collect wheels for a version of Python. It then adds them to the set, together with a
// pylock.toml that lists them. It returns the steps that a host must run after it has installed them in the
// environment prefix.
func (w *preparation) addWheels(version, prefix string, fill func(*wheelSet) error) (after []install.Step, err error) {
	s := &wheelSet{preparation: w, version: version, changed: make(map[string]string)}
	if s.work, err = os.MkdirTemp(w.dir, "work-"); err != nil {
		return nil, err
	}
	defer removeDir(s.work)
	if err := fill(s); err != nil {
		return nil, err
	}
	if w.planOnly {
		w.planFetch(s.wheels)
		return nil, nil
	}
	if err := w.fetch(s.wheels); err != nil {
		return nil, err
	}
	sent := pylock{Version: "1.0", Creator: "zorilla"}
	for _, a := range s.wheels {
		name := a.fileName()
		if isLocalBuild(name) { // other wheels declare their minimum glibc in their platform tag
			if err := s.checkWheel(a); err != nil {
				return nil, fmt.Errorf("read %s: %w", name, err)
			}
		}
		parts := strings.SplitN(name, "-", 3)
		w.add(w.cache.fileOf(a), "wheels/"+name)
		sent.Packages = append(sent.Packages, lockedPackage{
			Name:    pydist.Normalize(parts[0]),
			Version: parts[1],
			Wheels:  []artefact{{Path: "wheels/" + name, Hashes: a.Hashes}},
		})
	}
	text, err := toml.Marshal(sent)
	if err != nil {
		return nil, err
	}
	if err := w.write("pylock.toml", text); err != nil {
		return nil, err
	}
	return s.patchSteps(prefix)
}

// addLocked adds the wheel that fits the platform best for each package. It reports all packages that have none.
func (s *wheelSet) addLocked(list []lockedPackage) error {
	var errs []error
	for _, p := range list {
		wheel, ok := best(p.wheels(), s.platform, minorOf(s.version))
		switch {
		case p.Directory != nil:
			errs = append(errs, s.addDirectory(p.Name, p.Directory))
		case ok:
			errs = append(errs, s.addWheel(wheel))
		case !s.opts.Build:
			errs = append(errs, s.noWheel(p))
		case !s.planOnly:
			errs = append(errs, s.addSource(p))
		}
	}
	return errors.Join(errs...)
}

// addWheel adds a wheel from a lock. A local wheel must still have the content that was locked.
func (s *wheelSet) addWheel(a artefact) error {
	if strings.HasPrefix(a.URL, "file:") {
		a.Path = pydist.PathOfURL(a.URL)
	}
	if a.Path != "" && (len(a.Hashes) == 0 || isFile(s.cache.fileOf(a))) {
		now, err := localArtefact(a.Path)
		if err != nil {
			return err
		}
		if locked := a.Hashes["sha256"]; locked != "" && !strings.EqualFold(locked, now.Hashes["sha256"]) {
			name, _, _ := strings.Cut(a.fileName(), "-")
			return hint.Errorf(fmt.Errorf("%s has changed since it was locked", a.Path), "update the lock file, for example with uv lock --upgrade-package %s", name)
		}
		a = now
	}
	s.wheels = append(s.wheels, a)
	return nil
}

// Hints that several errors share.
const (
	buildHint = "add --build to build packages without a wheel on this machine"
	setupHint = "use a module of the site: --set 'SITE.setup=module load NAME'"
)

// noWheel returns the error for a package that has no wheel for the platform.
func (s *wheelSet) noWheel(p lockedPackage) error {
	name := strings.TrimSpace(p.Name + " " + p.Version)
	if len(p.wheels()) == 0 {
		return hint.Errorf(fmt.Errorf("%s has no wheel, so it must be built from source", name), buildHint)
	}
	return hint.Errorf(fmt.Errorf("%s has no wheel for Python %s on %v", name, s.version, s.platform), "try another version of %s", p.Name)
}

// zorillaDistribution is the name of Zorilla's own Python package. Only its modules are sent, because its wheel
// contains programs for this machine, and a registry may have a different package of that name.
const zorillaDistribution = "zorilla-grid"

// isPure reports whether an installed package runs on any platform.
func isPure(d *pydist.Dist) bool { return d.Name == zorillaDistribution || d.Tag() == pydist.PureTag }

// addEnvironment adds the packages of a lock together with those that are installed in env, as an inexact
// "uv sync" would combine them. The list wanted has the locked packages for the platform, and all has those for
// every platform. If synced is set, env is known to match the lock.
func (s *wheelSet) addEnvironment(env *pydist.Env, wanted, all []lockedPackage, synced bool) error {
	published := make(map[string][]artefact)
	var dists, unlocked []*pydist.Dist
	var missing []lockedPackage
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
		if !slices.ContainsFunc(locked, func(p lockedPackage) bool { return pydist.Normalize(p.Name) == d.Name }) {
			unlocked = append(unlocked, d)
		}
	}
	if s.opts.uv.has("--exact") && !synced {
		unlocked = nil
	}
	if env.Site != "" && environmentVersion(env.Prefix) == s.version {
		s.python = filepath.Join(binOf(env.Prefix), "python")
	}
	return errors.Join(s.addLocked(missing), s.addDists(dists, published), s.addInstalled(unlocked, env))
}

// addInstalled adds packages of env that no lock describes.
func (s *wheelSet) addInstalled(dists []*pydist.Dist, env *pydist.Env) error {
	if len(dists) == 0 {
		return nil
	}
	published := s.lookUp(dists)
	if err := s.ctx.Err(); err != nil {
		return err
	}
	if s.platform.isLikeThisMachine() {
		return s.addDists(dists, published)
	}
	return s.addForOtherSystem(dists, published, env)
}

// lookUp returns the wheels that registries offer for the installed version of each compiled package. It omits
// the packages that no registry has, and those whose registry cannot be reached.
func (s *wheelSet) lookUp(dists []*pydist.Dist) map[string][]artefact {
	dists = slices.DeleteFunc(slices.Clone(dists), func(d *pydist.Dist) bool { return d.Direct || isPure(d) })
	if len(dists) > 0 {
		s.report("looking up the installed versions in the package index")
	}
	found := make([][]lockedPackage, len(dists))
	var g errgroup.Group
	g.SetLimit(maxDownloads)
	for i, d := range dists {
		g.Go(func() (err error) {
			found[i], err = s.compileList(s.version, []string{d.Name + "==" + d.Version}, "--no-deps")
			return err
		})
	}
	_ = g.Wait() // the installed files are sent instead
	published := make(map[string][]artefact)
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
func (s *wheelSet) addForOtherSystem(dists []*pydist.Dist, published map[string][]artefact, env *pydist.Env) error {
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
		_, available := best(published[d.Name], s.platform, minorOf(s.version))
		leftOut := conditional[d.Name] && !isPure(d) && !available
		if leftOut {
			s.warn(fmt.Sprintf("%s %s is left out for %v, because it is a dependency only on some platforms and has no wheel there", d.Name, d.Version, s.platform))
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
	defer os.Remove(constraints)
	more, err := s.compileList(s.version, lacking, "--constraints", constraints)
	if err != nil {
		return err
	}
	return s.addLocked(slices.DeleteFunc(more, func(p lockedPackage) bool { return env.Named(p.Name) != nil || s.hasWheel(p.Name) }))
}

// hasWheel reports whether the set has a wheel of the named package.
func (s *wheelSet) hasWheel(name string) bool {
	return slices.ContainsFunc(s.wheels, func(a artefact) bool {
		stem, _, _ := strings.Cut(a.fileName(), "-")
		return pydist.Normalize(stem) == name
	})
}

// addDists adds installed packages. The map published has the wheels that registries offer for each name.
func (s *wheelSet) addDists(dists []*pydist.Dist, published map[string][]artefact) error {
	if len(dists) > 0 {
		s.report("packing the installed packages")
	}
	var errs []error
	for _, d := range dists {
		wheel, ok := best(published[d.Name], s.platform, minorOf(s.version))
		switch {
		case s.ctx.Err() != nil:
			return s.ctx.Err()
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
	if !isDir(d.Source) {
		text := fmt.Sprintf("the editable package %s is left out, because its directory %s does not exist", d.Name, d.Source)
		s.warn(hint.Add(text, fmt.Sprintf("run pip uninstall %s", d.Name)))
		return nil
	}
	modules, inCopy, err := s.opts.modulesInCopy(d)
	if err != nil {
		return err
	}
	if !inCopy {
		return s.build(d.Name, d.Source)
	}
	s.checkExtensions(d.Name, modules, s.opts.Root)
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
	if s.planOnly {
		files, err := d.Files()
		for _, f := range files {
			s.set.Bytes += f.Size / compression
		}
		s.estimate.Count++
		return err
	}
	f, err := os.Create(filepath.Join(s.work, name))
	if err != nil {
		return err
	}
	packErr := d.Pack(f, pydist.PackOptions{Project: s.opts.copied(), NoScripts: d.Name == zorillaDistribution})
	if err := cmp.Or(packErr, f.Close()); err != nil {
		return fmt.Errorf("pack the installed files of %s: %w", d.Name, err)
	}
	return s.addMade(f.Name())
}

// addMade adds a wheel that was packed or built on this machine, if it runs on the platform.
func (s *wheelSet) addMade(path string) error {
	if err := s.checkCompiled(filepath.Base(path)); err != nil {
		return err
	}
	return s.addWheel(artefact{Path: path})
}
