package node

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

// readLogins adds the logins in the user's .npmrc and in the .npmrc in dir.
func readLogins(w *source.Plan, l *cache.Logins, dir string) error {
	file := filepath.Join(dir, ".npmrc")
	if err := w.Query.CheckRead(file); err != nil {
		return err
	}

	all := localfs.Settings(os.Getenv, npmUserConfig())
	maps.Copy(all, localfs.Settings(w.Getenv, file))
	for key, value := range all {
		switch address, name, _ := cutLast(key, ":"); name {
		case "_authToken":
			l.Add(address, "Bearer "+value)
		case "_auth":
			l.Add(address, "Basic "+value)
		case "_password":
			password, _ := base64.StdEncoding.DecodeString(value)
			l.Add(address, cache.Basic(all[address+":username"], string(password)))
		}
	}
	return nil
}

// npmOffline returns the setting that forbids downloading npm packages.
func npmOffline() cache.Prohibition {
	if p := cache.VariableProhibition("npm_config_offline", "NPM_CONFIG_OFFLINE"); p != "" {
		return p
	}
	if file := npmUserConfig(); localfs.Settings(os.Getenv, file)["offline"] == "true" {
		return cache.Prohibition("the setting offline in " + file)
	}
	return ""
}

// npmUserConfig returns the path of the user's .npmrc.
func npmUserConfig() string {
	home, _ := os.UserHomeDir() // without a home directory, the file does not exist
	return cmp.Or(os.Getenv("NPM_CONFIG_USERCONFIG"), os.Getenv("npm_config_userconfig"), filepath.Join(home, ".npmrc"))
}

// A lockFile is a parsed package-lock.json. It lists the packages for other platforms than this machine's.
type lockFile struct {
	path     string
	packages map[string]map[string]any // by their paths, such as "node_modules/a"
}

// readLock reads the package-lock.json at path.
func readLock(o *source.Query, path string) (*lockFile, error) {
	data, err := o.ReadText(path)
	if err != nil {
		return nil, err
	}

	var file struct{ Packages map[string]map[string]any }
	if err := json.Unmarshal(data, &file); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if file.Packages == nil {
		return nil, hint.Errorf(fmt.Errorf("%s was written by a version of npm that is too old", path), "run npm install --package-lock-only")
	}
	return &lockFile{path, file.Packages}, nil
}

// npmPlatform returns npm's names for the platform's operating system and processor.
func npmPlatform(p platform.Platform) (system, machine string) {
	machine = map[string]string{"x86_64": "x64", "amd64": "x64", "aarch64": "arm64"}[p.Machine]
	switch p.Family {
	case "macosx":
		system = "darwin"
	case "win":
		system = "win32"
	default:
		system = "linux"
	}
	if machine == "" {
		machine = p.Machine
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

// nameOf returns the name under which the package at a path is published.
func (l *lockFile) nameOf(at string) string {
	if alias, ok := l.packages[at]["name"].(string); ok {
		return alias
	}
	_, name, _ := cutLast(at, "node_modules/")
	return name
}

// placesFor returns the paths of the packages that npm downloads for a platform.
func (l *lockFile) placesFor(on platform.Platform) (places []string) {
	system, machine := npmPlatform(on)
	libc := "glibc"
	if on.Family == "musllinux" {
		libc = "musl"
	}

	for _, at := range slices.Sorted(maps.Keys(l.packages)) {
		p := l.packages[at]
		isDownloaded := p != nil && p["link"] != true && p["inBundle"] != true
		if !isDownloaded || !strings.Contains(at, "node_modules/") {
			continue
		}
		libcFits := system != "linux" || allows(p["libc"], libc)
		if allows(p["os"], system) && allows(p["cpu"], machine) && libcFits {
			places = append(places, at)
		}
	}
	return places
}

// download adds the archives of the packages at the given paths to the set. It returns the path of each
// archive in the set.
func (l *lockFile) download(w *source.Plan, places []string) (archives map[string]string, err error) {
	dir := filepath.Dir(l.path)
	archives = make(map[string]string)
	access := &cache.Access{Forbidden: npmOffline()}
	if err := readLogins(w, &access.Logins, dir); err != nil {
		return nil, err
	}

	registry := ""
	for _, at := range places {
		p := l.packages[at]
		name := l.nameOf(at)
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
		a := cache.File{URL: resolved, Hashes: integrityOf(integrity)}
		if file, ok := strings.CutPrefix(resolved, "file:"); ok {
			a.URL = ""
			a.Path = filepath.Join(dir, filepath.FromSlash(file))
		}

		archives[at] = fmt.Sprintf("npm/%.32s.tgz", filepath.Base(w.Cache.PathOf(a)))
		if err := w.Download(access, a, archives[at]); err != nil {
			return nil, err
		}
	}
	return archives, nil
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
func registryOf(w *source.Plan, dir string) (string, error) {
	out, err := w.Tools.Query(w.Ctx, dir, "npm", "config", "get", "registry")
	if errors.Is(err, exec.ErrNotFound) {
		return "", hint.Errorf(errors.New("package-lock.json has no download URLs, and npm is not installed to provide the registry"),
			"install npm, or regenerate the file without omit-lockfile-registry-resolved")
	}
	if err != nil {
		return "", fmt.Errorf("npm config get registry: %w", err)
	}
	return strings.TrimRight(out, "/"), nil
}
