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

// A nodeSource is a package-lock.json.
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
	for _, name := range []string{"package-lock.json", "package.json"} {
		text, err := readSmall(filepath.Join(filepath.Dir(s.path), name))
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "%d\n%s", len(text), text)
	}
	return nil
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

// lacksNode is the name under which a host reports that it has no node program.
const lacksNode = "Node.js"

// prepare implements [source].
func (s *nodeSource) prepare(w *preparation) error {
	lock, err := s.read()
	if err != nil {
		return err
	}
	if slices.Contains(w.lacks, lacksNode) {
		return hint.Errorf(errors.New("a host has no Node.js"), setupHint)
	}
	system, machine := w.platform.node()
	libc := "glibc"
	if w.platform.family == "musllinux" {
		libc = "musl"
	}
	registry := ""
	var list []artefact
	for _, at := range slices.Sorted(maps.Keys(lock.packages)) {
		p, _ := lock.packages[at].(map[string]any)
		if at == "" || p == nil || p["link"] == true || !strings.Contains(at, "node_modules/") || p["inBundle"] == true {
			continue
		}
		if !allows(p["os"], system) || !allows(p["cpu"], machine) || system == "linux" && !allows(p["libc"], libc) {
			continue
		}
		_, name, _ := cutLast(at, "node_modules/")
		if alias, ok := p["name"].(string); ok {
			name = alias
		}
		version, _ := p["version"].(string)
		if p["hasInstallScript"] == true && !s.o.Build && p["optional"] != true {
			w.report(fmt.Sprintf("skipping the install script of %s %s, because --build is not set", name, version))
		}
		resolved, _ := p["resolved"].(string)
		if resolved == "" { // npm may omit the URL
			if registry == "" {
				if registry, err = registryOf(w, filepath.Dir(s.path)); err != nil {
					return err
				}
			}
			resolved = fmt.Sprintf("%s/%s/-/%s-%s.tgz", registry, name, path.Base(name), version)
		}
		if !strings.HasPrefix(resolved, "https://") && !strings.HasPrefix(resolved, "http://") && !strings.HasPrefix(resolved, "file:") {
			return hint.Errorf(fmt.Errorf("%s would have to be built from %s", name, resolved), "use a published version of the package, or remove it")
		}
		integrity, _ := p["integrity"].(string)
		a := artefact{URL: resolved, Hashes: integrityOf(integrity)}
		if file, ok := strings.CutPrefix(resolved, "file:"); ok {
			a.URL, a.Path = "", filepath.Join(filepath.Dir(s.path), filepath.FromSlash(file))
		}
		list = append(list, a)
		if !w.planOnly {
			// In the lock file for the host, point to the files that are sent with it.
			dst := fmt.Sprintf("npm/%.32s.tgz", filepath.Base(w.cache.fileOf(a)))
			if !slices.ContainsFunc(w.set.Files, func(f File) bool { return f.Dst == dst }) {
				w.add(w.cache.fileOf(a), dst)
			}
			p["resolved"] = "file:" + dst
		}
	}
	if w.planOnly {
		w.planFetch(list)
		return nil
	}
	w.logins.readNPM(filepath.Dir(s.path))
	if err := w.fetch(list); err != nil {
		return err
	}
	text, err := json.Marshal(lock.all)
	if err != nil {
		return err
	}
	manifest, err := readSmall(filepath.Join(filepath.Dir(s.path), "package.json"))
	if err != nil {
		return err
	}
	if err := errors.Join(w.write("package-lock.json", text), w.write("package.json", manifest)); err != nil {
		return err
	}
	below, err := filepath.Rel(s.o.Root, filepath.Dir(s.path))
	if err != nil {
		return err
	}
	members, err := s.addMembers(w, lock)
	if err != nil {
		return err
	}
	installArgs := []string{"npm", "ci", "--offline", "--include=dev", "--no-audit", "--no-fund", "--cache", install.Files + "/cache"}
	if !s.o.Build {
		installArgs = append(installArgs, "--ignore-scripts")
	}
	const modules = install.Tree + "/node_modules"
	w.recipe.Steps = append(w.recipe.Steps,
		install.Step{Argv: []string{"node", "--version"}, Lacks: lacksNode},
		install.Step{Argv: installArgs, Env: []string{"NODE_ENV=", "npm_config_update_notifier=false"}},
		install.Step{Argv: append([]string{"sh", "-ec", `for d; do mkdir -p "./$d/node_modules" "$0/$d"; mv "./$d/node_modules" "$0/$d"; done`, install.Tree, "."}, members...)})
	w.recipe.Env = append(w.recipe.Env, "PATH="+modules+"/.bin:{PATH}", "NODE_PATH="+modules)
	w.recipe.Links = map[string]string{path.Join(filepath.ToSlash(below), "node_modules"): modules}
	if len(members) > 0 {
		w.recipe.Links = lock.workspaceLinks(filepath.ToSlash(below))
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
	cmd := exec.CommandContext(w.ctx, "npm", "config", "get", "registry")
	cmd.Dir = dir
	out, err := cmd.Output()
	if errors.Is(err, exec.ErrNotFound) {
		return "", hint.Errorf(errors.New("package-lock.json has no download URLs, and npm is not installed to provide the registry"),
			"install npm, or regenerate the file without omit-lockfile-registry-resolved")
	}
	if err != nil {
		return "", fmt.Errorf("npm config get registry: %w", err)
	}
	return strings.TrimRight(strings.TrimSpace(string(out)), "/"), nil
}
