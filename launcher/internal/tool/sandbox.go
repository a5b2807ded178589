package tool

import (
	"cmp"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/enter/restrict"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Project describes an untrusted project. Its paths have no symbolic links.
type Project struct {
	Dir string
	// Shared is set if Dir also holds other files of the user, as the home directory does. A tool then gets only
	// the files that its command lists.
	Shared bool
	// Granted lists the files and directories outside Dir that the user has given to the project.
	Granted []string
	// Variables lists the names of the user's variables that the user has given to the project.
	Variables []string
	// Self is set if this program can be executed as the helper of a sandbox; see [enter.Main].
	Self bool
}

// contains reports whether the project may have supplied a file. In a shared directory, that is not known.
func (p *Project) contains(path string) bool {
	return !p.Shared && (disk.IsInside(p.Dir, path) || disk.IsInside(p.Dir, realPath(path)))
}

// IsUsers reports whether a program, given by its name or path, is one that the user's own shell would find. Its
// location alone says nothing, because a download may extend beyond the project's directory.
func (p *Project) IsUsers(program string) bool {
	if filepath.Base(program) == program {
		program, _ = exec.LookPath(program) // a missing program is in no directory
	}
	dir := filepath.Dir(program)
	if !filepath.IsAbs(dir) || filepath.Clean(program) != program { // after a link, ".." may lead anywhere
		return false
	}

	// The user has chosen to run the code of an active environment, wherever it is.
	if prefix := filepath.Dir(dir); prefix == os.Getenv("VIRTUAL_ENV") || prefix == os.Getenv("CONDA_PREFIX") {
		return true
	}
	isOnPath := slices.ContainsFunc(filepath.SplitList(os.Getenv("PATH")), func(entry string) bool { return filepath.Clean(entry) == dir })
	return isOnPath && !p.contains(realPath(dir)) && !p.contains(program)
}

// ErrNoSandbox reports that a tool must be confined, but this machine cannot do that.
var ErrNoSandbox = errors.New("this machine has no sandbox for the tool, so the project could make it read your files or run programs")

// sandboxLevel returns the strongest sandbox of this machine, or "" if it has none.
var sandboxLevel = sync.OnceValue(enter.ExpectedSandbox)

// canConfine reports whether this machine has a sandbox for the project's tools.
func (p *Project) canConfine() bool { return p.Self && sandboxLevel() != "" }

// A sandbox confines one run of a tool.
type sandbox struct {
	spec    enter.Spec
	granted []string // see [Project.Variables]
	home    string   // a new directory, which also holds the temporary files
	cache   string
	dir     string // the working directory
}

// newSandbox prepares the sandbox for a command whose program is at path. The caller must remove it.
func (r Runner) newSandbox(c Command, path string) (*sandbox, error) {
	p := r.Project
	if !p.canConfine() {
		return nil, ErrNoSandbox
	}
	home, err := os.MkdirTemp(r.Scratch, "home-")
	if err != nil {
		return nil, err
	}

	s := &sandbox{granted: p.Variables, home: home, cache: filepath.Join(cmp.Or(r.Scratch, home), "tools"), dir: home}
	if err := errors.Join(os.MkdirAll(s.cache, 0o700), s.copySettings(c.Settings)); err != nil {
		s.remove()
		return nil, err
	}

	s.spec = enter.Spec{Sandbox: sandboxLevel(), System: enter.SystemMounts(), Sockets: restrict.Sockets{Internet: true}}
	s.exposeSoftware(p, path)

	reads := slices.Concat([]string{r.Scratch}, p.Granted, c.Reads)
	if !p.Shared {
		reads = append(reads, p.Dir)
	}
	s.mount(reads, true)
	s.mount(append([]string{home, s.cache}, c.Writes...), false)
	s.spec.HideSockets()

	// A directory that the tool cannot see must not be replaced by another one, because paths are relative to it.
	if c.Dir != "" {
		s.dir = realPath(c.Dir)
	}
	return s, nil
}

// exposeSoftware lets the tool at path read its own installation, and the user's other programs and certificates.
func (s *sandbox) exposeSoftware(p *Project, path string) {
	home, _ := os.UserHomeDir() // without a home directory, there is none to hide
	home = realPath(home)
	s.spec.Hidden = enter.SystemSecrets()
	s.spec.HideHome(home)

	software := enter.Software{Spec: &s.spec, Home: home, IsUntrusted: p.contains}
	software.AddProgram(path)
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		software.AddPathEntry(dir)
	}
	for _, name := range pathVariables {
		for _, entry := range filepath.SplitList(os.Getenv(name)) {
			software.Add(entry)
		}
	}
}

// mount makes the files that exist visible at their paths, and at their paths without links.
func (s *sandbox) mount(paths []string, readOnly bool) {
	for _, path := range paths {
		real, err := filepath.EvalSymlinks(path)
		if err != nil || path == "" {
			continue
		}
		for _, at := range slices.Compact([]string{real, path}) {
			s.spec.Mounts = append(s.spec.Mounts, mountns.Bind{Path: at, Real: real, ReadOnly: readOnly})
		}
	}
}

// secretSetting matches a line of a configuration file that sets a password or token.
var secretSetting = lazyregexp.New(`(?mi)^[^=:\n]*(token|password|secret)[^=:\n]*[=:].*`)

// copySettings copies the user's configuration files to the tool's home directory, without their logins.
func (s *sandbox) copySettings(files map[string]string) error {
	for name, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			continue // the tool would not read it either
		}

		copied := filepath.Join(s.home, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(copied), 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(copied, []byte(secretSetting.ReplaceAllString(Redact(string(text)), "")), 0o600); err != nil {
			return err
		}
	}
	return nil
}

var (
	// toolVariable matches the names of the variables that choose a tool's version, language, registries and proxy.
	toolVariable   = lazyregexp.New(`(?i)^(LANG|TZ|\w+_PROXY|(LC|UV|PIP|CONDA|MAMBA|PIXI|PYENV|ASDF|MISE)_\w+)$`)
	secretVariable = lazyregexp.New(`(?i)token|password|secret|username|key`)
	// pathVariables name files that the sandbox contains.
	pathVariables = strings.Fields("PATH LD_LIBRARY_PATH SSL_CERT_FILE SSL_CERT_DIR REQUESTS_CA_BUNDLE CURL_CA_BUNDLE")
)

// environ returns the environment of the sandbox's helper, for the user's variables and those of the command.
func (s *sandbox) environ(user, own []string) (env []string) {
	for _, kv := range user {
		name, value, _ := strings.Cut(kv, "=")
		switch {
		case slices.Contains(s.granted, name), slices.Contains(pathVariables, name):
			env = append(env, kv)
		case toolVariable.MatchString(name) && !secretVariable.MatchString(name) && !filepath.IsAbs(value):
			env = append(env, Redact(kv))
		}
	}

	env = slices.Concat(env, own, []string{"HOME=" + s.home, "TMPDIR=" + s.home, "XDG_CACHE_HOME=" + s.cache})
	return s.spec.Environ(append(env, "CONDA_PKGS_DIRS="+filepath.Join(s.cache, "conda")))
}

func (s *sandbox) remove() {
	disk.Remove(s.home) //nolint:errcheck // the directory is temporary, and holds nothing of the user's
}

// realPath returns path without symbolic links, or path itself if it does not exist.
func realPath(path string) string {
	if real, err := filepath.EvalSymlinks(path); err == nil && path != "" {
		return real
	}
	return path
}
