package node

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/libraries"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A modulesSource is the set of JavaScript packages that are installed in a project. Hosts get the installed
// files. Those include any patches and the output of install scripts, whichever package manager wrote them.
//
// Paths are slash-separated and relative to root.
type modulesSource struct {
	o    *source.Query
	root string // the project's root, without symbolic links
	lock string // the path of package-lock.json; may be empty

	dirs     []string          // the node_modules directories, nearest first
	packages []string          // the entries of dirs and of their scopes, except for members
	members  map[string]string // the entries that link to the project's own source, and their targets
}

// findModules finds the node_modules directories that Node.js searches from the directories in starts, up to
// root. It also finds those of the workspace members that they link to.
func findModules(o *source.Query, root string, starts []string, lock string) *modulesSource {
	s := &modulesSource{o: o, root: root, lock: lock, members: make(map[string]string)}
	if real, err := filepath.EvalSymlinks(root); err == nil {
		s.root = real
	}
	for _, dir := range starts {
		s.search(localfs.SlashRel(root, dir))
	}
	return s
}

func (s *modulesSource) local(at string) string { return filepath.Join(s.root, filepath.FromSlash(at)) }

// search adds the node_modules of a directory and of its parents.
func (s *modulesSource) search(dir string) {
	modules := path.Join(dir, "node_modules")
	entries, _ := os.ReadDir(s.local(modules)) // most directories have no node_modules
	isPackage := func(e fs.DirEntry) bool { return !strings.HasPrefix(e.Name(), ".") }
	if slices.ContainsFunc(entries, isPackage) && !slices.Contains(s.dirs, modules) {
		s.dirs = append(s.dirs, modules)
		s.addEntries(modules, entries)
	}
	if dir != "." {
		s.search(path.Dir(dir))
	}
}

// toolCaches are the entries of node_modules that tools rewrite when they run.
var toolCaches = []string{".cache", ".vite", ".vite-temp", ".vitest", ".tmp"}

// addEntries adds the entries of a node_modules directory, or of a scope or .bin in it.
func (s *modulesSource) addEntries(dir string, entries []fs.DirEntry) {
	for _, e := range entries {
		at := path.Join(dir, e.Name())
		target := ""
		if e.Type()&fs.ModeSymlink != 0 {
			target, _ = filepath.EvalSymlinks(s.local(at)) // a broken link is sent as it is
		}
		switch {
		case slices.Contains(toolCaches, e.Name()): // a cache of a tool is not sent
		case e.IsDir() && (e.Name()[0] == '@' || e.Name() == ".bin"):
			inner, _ := os.ReadDir(s.local(at))
			s.addEntries(at, inner)
		case disk.IsInside(s.root, target) && !strings.Contains(localfs.SlashRel(s.root, target), "node_modules/"):
			s.members[at] = localfs.SlashRel(s.root, target)
			s.search(s.members[at])
		default:
			s.packages = append(s.packages, at)
		}
	}
}

func (s *modulesSource) Label() string {
	if s.lock != "" {
		return "node_modules (" + filepath.Base(s.lock) + ")"
	}
	return "node_modules"
}

func (s *modulesSource) Programs() source.Programs { return source.LanguagePrograms }

// activate returns the variables and the links with which a worker finds the packages below the directory
// base. If perPackage is set, each package gets its own link, and the link for a workspace member points to
// the worker's own copy of the source.
func (s *modulesSource) activate(base string, perPackage bool) (env []string, links map[string]string) {
	links = make(map[string]string)
	linked := s.dirs
	if perPackage {
		linked = s.packages
		for at, target := range s.members {
			links[at] = strings.Repeat("../", strings.Count(at, "/")) + target
		}
	}
	for _, at := range linked {
		links[at] = base + "/" + at
	}
	for _, dir := range slices.Backward(s.dirs) {
		env = append(env, "PATH="+base+"/"+dir+"/.bin:{PATH}")
	}
	return env, links
}

// Installed implements [source.Installed].
func (s *modulesSource) Installed() (*source.Installation, error) {
	if err := s.checkLinks(); err != nil {
		return nil, err
	}
	// In a workspace with too many packages, workers load the members from the project itself.
	env, links := s.activate(s.root, len(s.members) > 0 && len(s.members)+len(s.packages) <= wire.MaxLayerItems)
	in := &source.Installation{Env: env}
	for _, dir := range s.dirs {
		in.Dirs = append(in.Dirs, s.local(dir))
	}
	for _, at := range slices.Sorted(maps.Keys(links)) {
		in.Links = append(in.Links, wire.Link{Path: at, Target: links[at]})
	}
	return in, nil
}

// checkLinks returns an error if the project is untrusted, and its node_modules have a link that leads out of it.
func (s *modulesSource) checkLinks() error {
	for _, dir := range s.dirs {
		if err := s.o.CheckEnvironment(s.local(dir)); err != nil {
			return err
		}
	}
	return nil
}

// walk calls visit for each file of an entry of s.packages. It follows the entry if that is a link to a
// directory outside the project and outside node_modules, such as "npm link" creates.
func (s *modulesSource) walk(at string, visit func(at, file string, info fs.FileInfo) error) error {
	top := s.local(at)
	modules, _, _ := cutLast(at, "node_modules/")
	modules, _ = filepath.EvalSymlinks(s.local(modules + "node_modules"))
	real, err := filepath.EvalSymlinks(top)
	isOutside := err == nil && !disk.IsInside(s.root, real) && !disk.IsInside(modules, real)
	if isOutside && localfs.IsDir(real) {
		top = real
	}

	return filepath.WalkDir(top, func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && d.Name() == ".git" {
			return fs.SkipDir
		}
		if d.Name() == ".npmrc" || d.Type()&^(fs.ModeDir|fs.ModeSymlink) != 0 { // no host runs npm for these packages
			return nil
		}

		info, err := d.Info()
		if err != nil {
			return err
		}
		// A linked package is a project of the user. An installed one is public, unless the user has added a .env.
		mayBeSecret := (isOutside || strings.HasPrefix(d.Name(), ".")) && !d.IsDir()
		if mayBeSecret && (secret.IsAtOrBelowName(localfs.SlashRel(top, file)) || secret.IsLocal(file, info.Size())) {
			return nil
		}
		return visit(path.Join(at, localfs.SlashRel(top, file)), file, info)
	})
}

// Identify implements [source.Source].
func (s *modulesSource) Identify(w io.Writer) error {
	if err := s.checkLinks(); err != nil {
		return err
	}
	fmt.Fprintf(w, "%s %q %q\n", s.root, s.dirs, s.members)
	for _, at := range s.packages {
		err := s.walk(at, func(at, _ string, info fs.FileInfo) error { return identifyFile(w, at, info) })
		if err != nil {
			return err
		}
	}
	fmt.Fprintln(w, s.lock, localfs.Stamp(s.lock))
	return findRuntime(s.o).Identify(w)
}

// identifyFile writes the metadata that changes when a file is edited.
func identifyFile(w io.Writer, name string, info fs.FileInfo) error {
	_, err := fmt.Fprintf(w, "%s %d %d %d\n", name, info.Mode(), info.Size(), info.ModTime().UnixNano())
	return err
}

// Plan implements [source.Source].
func (s *modulesSource) Plan(p *source.Plan) error {
	w := conda.NewPreparer(p)
	nodeEnv, err := findRuntime(s.o).add(w)
	if err != nil {
		return err
	}
	// Each package has its own archive, so that a later run sends only the packages that changed.
	for _, at := range s.packages {
		size, _ := localfs.Size(s.local(at)) // an estimate is enough
		w.Later(source.Size{Bytes: size}, func() error { return s.pack(w.Plan, at) })
	}

	const unpack = `for archive in modules/*; do [ ! -f "$archive" ] || tar -xof "$archive" -C "$0"; done`
	w.AddSteps(install.Step{Argv: []string{"sh", "-ec", unpack, install.Tree}})
	env, links := s.activate(install.Tree, len(s.members) > 0)
	w.Recipe.Env = append(w.Recipe.Env, env...)
	w.Recipe.Links = links
	if w.Host.IsLikeThisMachine() {
		return nil
	}
	if s.lock != "" {
		return s.adapt(w, nodeEnv)
	}
	return s.checkPortable(w.Host)
}

// pack stores an entry of s.packages as a tar archive in the cache, and adds that to the set. Equal content gives
// an equal archive.
func (s *modulesSource) pack(w *source.Plan, at string) error {
	var addons []string
	cached, err := w.Cache.Put("", func(to io.Writer) error {
		archive := tar.NewWriter(to)
		err := s.walk(at, func(at, file string, info fs.FileInfo) error {
			if libraries.IsAddon(file) {
				addons = append(addons, file)
			}
			return cmp.Or(context.Cause(w.Ctx), writeTarEntry(archive, at, file, info))
		})
		return cmp.Or(err, archive.Close())
	})
	if err != nil {
		return fmt.Errorf("read %s: %w", at, err)
	}

	if w.Host.IsLikeThisMachine() {
		libraries.CheckExtensions(w, at, addons, s.root)
	}
	w.Add(cached, "modules/"+filepath.Base(cached))
	return nil
}

// writeTarEntry writes a file, directory or symbolic link to an archive, without its owner and times.
func writeTarEntry(archive *tar.Writer, name, file string, info fs.FileInfo) (err error) {
	header := &tar.Header{Name: name, Mode: int64(staging.ModeOf(file, info))}
	switch {
	case info.IsDir():
		header.Typeflag = tar.TypeDir
		header.Mode |= 0o700
		return archive.WriteHeader(header)
	case info.Mode()&fs.ModeSymlink != 0:
		header.Typeflag = tar.TypeSymlink
		if header.Linkname, err = os.Readlink(file); err != nil {
			return err
		}
		header.Linkname = filepath.ToSlash(header.Linkname)
		return archive.WriteHeader(header)
	}

	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()

	header.Size = info.Size()
	if err := archive.WriteHeader(header); err != nil {
		return err
	}
	_, err = io.Copy(archive, f)
	return err
}

// adapt extends the recipe for a host of another platform than this machine's. The host gets the lock file's
// packages for its own platform. It also gets the published files of each package with an install script,
// because that script ran for this machine.
func (s *modulesSource) adapt(w *conda.Preparer, nodeEnv []string) error {
	lock, err := readLock(s.o, s.lock)
	if err != nil {
		return err
	}

	below := localfs.SlashRel(s.o.Root, filepath.Dir(s.lock))
	var places, scripted []string
	for _, at := range lock.placesFor(w.Host) {
		p := lock.packages[at]
		version := readNodeManifest(s.local(path.Join(below, at))).Version
		namesPlatform := p["os"] != nil || p["cpu"] != nil || p["libc"] != nil
		forOtherPlatform := version == "" && namesPlatform
		switch {
		case forOtherPlatform:
			places = append(places, at)
		case version != "" && p["hasInstallScript"] == true:
			if version != p["version"] {
				return hint.Errorf(fmt.Errorf("%s has version %s, which is not the locked version, and was installed for another platform than %v", at, version, w.Host), "run npm install")
			}
			places = append(places, at)
			scripted = append(scripted, lock.nameOf(at))
		}
	}

	if len(scripted) > 0 {
		text := fmt.Sprintf("hosts with %v get the published files of %s, without changes that were made on this machine", w.Host, strings.Join(scripted, ", "))
		if !s.o.Build {
			text = hint.Add(text, "add --build to run their install scripts on those hosts")
		}
		w.Warn(text)
	}

	archives, err := lock.download(w.Plan, places)
	if err != nil {
		return err
	}

	const unpack = `while [ $# -gt 0 ]; do mkdir -p "$0/$1"; tar -xozf "$2" -C "$0/$1" --strip-components=1; shift 2; done`
	dir := path.Join(install.Tree, below)
	argv := []string{"sh", "-ec", unpack, dir}
	for _, at := range places {
		argv = append(argv, at, archives[at])
		if len(s.members) > 0 && strings.Count(at, "node_modules/") == 1 {
			w.Recipe.Links[path.Join(below, at)] = path.Join(dir, at)
		}
	}
	w.AddSteps(install.Step{Argv: argv})

	if s.o.Build && len(scripted) > 0 {
		// Start npm with env, which searches the PATH of the step.
		rebuild := []string{"env", "npm", "rebuild", "--prefix", dir, "--offline", "--no-audit", "--no-fund", "--cache", install.Files + "/cache"}
		w.AddSteps(install.Step{Argv: append(rebuild, scripted...), Env: append(nodeEnv, "NODE_ENV=", "npm_config_update_notifier=false")})
	}
	return nil
}

// checkPortable returns an error if an installed package works only on this machine's platform.
func (s *modulesSource) checkPortable(on platform.Platform) error {
	for _, at := range s.packages {
		err := s.walk(at, func(at, file string, _ fs.FileInfo) error {
			isSpecific := path.Base(at) == "package.json" && len(readNodeManifest(filepath.Dir(file)).CPU) > 0
			if libraries.IsAddon(at) || isSpecific {
				return hint.Errorf(fmt.Errorf("%s was installed for this machine, and does not run on %v", path.Dir(at), on),
					"run npm install, so that package-lock.json lists the packages for all platforms")
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// A nodeManifest holds the fields of a package.json that this package uses.
type nodeManifest struct {
	Version string
	CPU     []string
}

// readNodeManifest reads the package.json in dir. The result is empty if the file is missing or invalid.
func readNodeManifest(dir string) (m nodeManifest) {
	data, _ := localfs.ReadText(filepath.Join(dir, "package.json"))
	_ = json.Unmarshal(data, &m)
	return m
}
