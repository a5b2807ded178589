package packages

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A nodeSource is a package-lock.json. It is used if the packages are not installed; see [modulesSource].
type nodeSource struct {
	o    *Options
	path string
}

func (s *nodeSource) label() string      { return filepath.Base(s.path) }
func (s *nodeSource) programs() Programs { return LanguagePrograms }

// A nodeLock is a parsed package-lock.json. It keeps all fields, including those that this package does
// not use.
type nodeLock struct {
	all      map[string]any
	packages map[string]any
}

func (s *nodeSource) read() (*nodeLock, error) {
	if err := s.o.Untrusted.CheckLink(s.path); err != nil {
		return nil, err
	}
	data, err := readSmall(s.path)
	if err != nil {
		return nil, err
	}
	l := new(nodeLock)
	if err := json.Unmarshal(data, &l.all); err != nil {
		return nil, fmt.Errorf("%s: %w", s.path, err)
	}
	l.packages, _ = l.all["packages"].(map[string]any)
	if l.packages == nil {
		return nil, hint.Errorf(fmt.Errorf("%s was written by a version of npm that is too old", s.path), "run npm install --package-lock-only")
	}
	return l, nil
}

// identify implements [source].
func (s *nodeSource) identify(w io.Writer) error {
	if err := s.identifyLock(w); err != nil || !s.o.Build {
		return err
	}
	lock, err := s.read()
	if err != nil || len(s.ownScripts(lock)) == 0 {
		return err
	}
	return s.identifyScripts(w)
}

// identifyLock writes the lock file, its package.json and the version of Node.js.
func (s *nodeSource) identifyLock(w io.Writer) error {
	for _, name := range []string{"package-lock.json", "package.json"} {
		text, err := readSmall(filepath.Join(filepath.Dir(s.path), name))
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "%d\n%s", len(text), text)
	}
	fmt.Fprintln(w, slashRel(s.o.Root, s.path))
	return s.o.nodeRuntime().identify(w)
}

// node returns npm's names for the platform's operating system and processor.
func (p platform) node() (system, machine string) {
	machine = map[string]string{"x86_64": "x64", "amd64": "x64", "aarch64": "arm64"}[p.machine]
	switch p.family {
	case "macosx":
		system = "darwin"
	case "win":
		system = "win32"
	default:
		system = "linux"
	}
	if machine == "" {
		machine = p.machine
	}
	return system, machine
}

// allows reports whether an npm list, such as ["linux", "!arm"], allows value. A missing or empty list
// allows every value.
func allows(list any, value string) bool {
	names, _ := list.([]any)
	if len(names) == 0 {
		return true
	}
	negative := false
	for _, n := range names {
		s, _ := n.(string)
		if s == value {
			return true
		}
		if not, ok := strings.CutPrefix(s, "!"); ok {
			negative = true
			if not == value {
				return false
			}
		}
	}
	return negative
}

// entry returns the fields of the package at a path such as "node_modules/a", or nil if there is none.
func (l *nodeLock) entry(at string) map[string]any {
	p, _ := l.packages[at].(map[string]any)
	return p
}

// nameOf returns the name under which the package at a path is published.
func (l *nodeLock) nameOf(at string) string {
	if alias, ok := l.entry(at)["name"].(string); ok {
		return alias
	}
	_, name, _ := cutLast(at, "node_modules/")
	return name
}

// placesFor returns the paths of the packages that npm downloads for a platform.
func (l *nodeLock) placesFor(on platform) (places []string) {
	system, machine := on.node()
	libc := "glibc"
	if on.family == "musllinux" {
		libc = "musl"
	}
	for _, at := range slices.Sorted(maps.Keys(l.packages)) {
		p := l.entry(at)
		if p == nil || p["link"] == true || !strings.Contains(at, "node_modules/") || p["inBundle"] == true {
			continue
		}
		if allows(p["os"], system) && allows(p["cpu"], machine) && (system != "linux" || allows(p["libc"], libc)) {
			places = append(places, at)
		}
	}
	return places
}

// The flags and variables with which npm runs on a host.
var (
	offlineNPM = []string{"--offline", "--no-audit", "--no-fund", "--cache", install.Files + "/cache"}
	npmEnv     = []string{"NODE_ENV=", "npm_config_update_notifier=false"}
)

// prepare implements [source].
func (s *nodeSource) prepare(w *preparation) error {
	lock, err := s.read()
	if err != nil {
		return err
	}
	scripts := s.ownScripts(lock)
	if s.o.Build && len(scripts) > 0 {
		return s.prepareWithScripts(w)
	}
	places := lock.placesFor(w.platform)
	for _, at := range places {
		if p := lock.entry(at); p["hasInstallScript"] == true && p["optional"] != true {
			scripts = append(scripts, fmt.Sprintf("%s %v", lock.nameOf(at), p["version"]))
		}
	}
	if !s.o.Build && len(scripts) > 0 {
		w.warn(hint.Add("install scripts skipped: "+strings.Join(scripts, ", "), "add --build, or run npm install first"))
	}
	archives, err := s.download(w, lock, places)
	if err != nil || w.planOnly {
		return err
	}
	for at, archive := range archives { // point the host's lock file to the files that are sent with it
		lock.entry(at)["resolved"] = "file:" + archive
	}
	if err := s.addManifests(w, lock); err != nil {
		return err
	}
	return s.addSteps(w, lock)
}

// download adds the archives of the packages at the given paths to the set. It returns the path of each
// archive in the set. For a plan it downloads nothing.
func (s *nodeSource) download(w *preparation, lock *nodeLock, places []string) (archives map[string]string, err error) {
	dir := filepath.Dir(s.path)
	archives = make(map[string]string)
	files := make(map[string]artefact)
	registry := ""
	for _, at := range places {
		p, name := lock.entry(at), lock.nameOf(at)
		resolved, _ := p["resolved"].(string)
		if resolved == "" { // npm may omit the URL
			if registry == "" {
				if registry, err = registryOf(w, dir); err != nil {
					return nil, err
				}
			}
			resolved = fmt.Sprintf("%s/%s/-/%s-%v.tgz", registry, name, path.Base(name), p["version"])
		}
		if !strings.HasPrefix(resolved, "https://") && !strings.HasPrefix(resolved, "http://") && !strings.HasPrefix(resolved, "file:") {
			return nil, hint.Errorf(fmt.Errorf("%s is not published, so it must be built", name), "run npm install first")
		}
		integrity, _ := p["integrity"].(string)
		a := artefact{URL: resolved, Hashes: integrityOf(integrity)}
		if file, ok := strings.CutPrefix(resolved, "file:"); ok {
			a.URL, a.Path = "", filepath.Join(dir, filepath.FromSlash(file))
		}
		archives[at] = fmt.Sprintf("npm/%.32s.tgz", filepath.Base(w.cache.fileOf(a)))
		files[archives[at]] = a
	}
	if w.planOnly {
		w.planFetch(slices.Collect(maps.Values(files)))
		return nil, nil
	}
	for _, dst := range slices.Sorted(maps.Keys(files)) {
		w.add(w.cache.fileOf(files[dst]), dst)
	}
	w.logins.readNPM(dir, w.getenv)
	d := newDownloader(&w.logins)
	d.forbidden = npmOffline()
	return archives, w.fetchWith(d, slices.Collect(maps.Values(files)))
}

// addManifests adds the lock file, and the package.json of the project and of each workspace member.
func (s *nodeSource) addManifests(w *preparation, lock *nodeLock) error {
	for _, dir := range append([]string{"."}, lock.members()...) {
		if !filepath.IsLocal(dir) {
			return hint.Errorf(fmt.Errorf("the package in %s is outside the project", dir), "run npm install first")
		}
		file := filepath.Join(filepath.Dir(s.path), dir, "package.json")
		if err := s.o.Untrusted.CheckLink(file); err != nil {
			return err
		}
		manifest, err := readSmall(file)
		if err != nil {
			return err
		}
		if err := w.write(path.Join(dir, "package.json"), manifest); err != nil {
			return err
		}
	}
	text, err := json.Marshal(lock.all)
	if err != nil {
		return err
	}
	return w.write("package-lock.json", text)
}

// addSteps extends the recipe to install the packages with npm, and to link them into each worker's directory.
func (s *nodeSource) addSteps(w *preparation, lock *nodeLock) error {
	nodeEnv, err := s.o.nodeRuntime().add(w, true)
	if err != nil {
		return err
	}
	// Start npm with env, which searches the PATH of the step.
	installArgs := append([]string{"env", "npm", "ci", "--include=dev"}, offlineNPM...)
	if !s.o.Build {
		installArgs = append(installArgs, "--ignore-scripts")
	}
	const move = `for d; do mkdir -p "./$d/node_modules" "$0/$d"; mv "./$d/node_modules" "$0/$d"; done`
	members := lock.members()
	w.recipe.Steps = append(w.recipe.Steps,
		install.Step{Argv: installArgs, Env: slices.Concat(nodeEnv, npmEnv)},
		install.Step{Argv: append([]string{"sh", "-ec", move, install.Tree, "."}, members...)})
	const modules = install.Tree + "/node_modules"
	below := slashRel(s.o.Root, filepath.Dir(s.path))
	w.recipe.Env = append(w.recipe.Env, "PATH="+modules+"/.bin:{PATH}", "NODE_PATH="+modules)
	w.recipe.Links = map[string]string{path.Join(below, "node_modules"): modules}
	if len(members) > 0 {
		w.recipe.Links = lock.workspaceLinks(below)
	}
	return nil
}

// cutLast is like [strings.Cut], but cuts at the last instance of sep.
func cutLast(s, sep string) (before, after string, found bool) {
	if i := strings.LastIndex(s, sep); i >= 0 {
		return s[:i], s[i+len(sep):], true
	}
	return s, "", false
}

// integrityOf parses hashes in npm's form, "sha512-BASE64", and returns them in hexadecimal, keyed by
// algorithm.
func integrityOf(s string) map[string]string {
	sums := make(map[string]string)
	for _, word := range strings.Fields(s) {
		name, text, _ := strings.Cut(word, "-")
		if sum, err := base64.StdEncoding.DecodeString(text); err == nil {
			sums[name] = hex.EncodeToString(sum)
		}
	}
	return sums
}

// registryOf returns the URL of the registry that npm uses in dir.
func registryOf(w *preparation, dir string) (string, error) {
	out, err := queryProgram(w.ctx, w.opts.queryDir(dir), "npm", "config", "get", "registry")
	if errors.Is(err, exec.ErrNotFound) {
		return "", hint.Errorf(errors.New("package-lock.json has no download URLs, and npm is not installed to provide the registry"),
			"install npm, or regenerate the file without omit-lockfile-registry-resolved")
	}
	if err != nil {
		return "", fmt.Errorf("npm config get registry: %w", err)
	}
	return strings.TrimRight(out, "/"), nil
}
