package enter

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// SystemSecrets returns the system's files that a sandbox must hide. Root owns them, so it needs no capability to
// read them. The list is empty for other users.
func SystemSecrets() (paths []string) {
	if os.Geteuid() != 0 {
		return nil
	}
	for _, path := range strings.Fields("/etc/shadow /etc/shadow- /etc/gshadow /etc/gshadow- /etc/krb5.keytab /etc/ssh /etc/ssl/private /etc/munge") {
		paths = append(paths, realPath(path))
	}
	return paths
}

// HideHome hides the user's home directory if it is inside a system directory. The path must have no links.
func (s *Spec) HideHome(home string) {
	if (mountns.Bind{Path: home, Real: home, ReadOnly: true}).CoveredBy(s.System) {
		s.Hidden = append(s.Hidden, home)
	}
}

// Shows reports whether an existing mount makes b unnecessary.
func (s Spec) Shows(b mountns.Bind) bool {
	if b.CoveredBy(s.Mounts) && !s.Hides(b.Real) {
		return true
	}
	if slices.Contains(s.Mounts, b) || slices.Contains(s.System, b) {
		return true
	}

	// A path in a system directory leads through the same links as on the host.
	unresolved := mountns.Bind{Path: b.Path, Real: b.Path, ReadOnly: true}
	isSystem := b.CoveredBy(s.System) || (b.Path != b.Real && unresolved.CoveredBy(s.System))
	return isSystem && !s.Hides(b.Path)
}

// Hides reports whether a path is at or below one of s.Hidden.
func (s Spec) Hides(path string) bool {
	return slices.ContainsFunc(s.Hidden, func(hidden string) bool { return isBelow(path, hidden) })
}

// Contains reports whether one of the mounts shows a file of the host. The path must have no symbolic links.
func (s Spec) Contains(path string) bool {
	shows := func(b mountns.Bind) bool {
		masks := func(hidden string) bool { return isBelow(path, hidden) && strings.HasPrefix(hidden, b.Real+"/") }
		return isBelow(path, b.Real) && !slices.ContainsFunc(s.Hidden, masks)
	}
	return slices.ContainsFunc(s.System, shows) || slices.ContainsFunc(s.Mounts, shows)
}

// Software adds the user's installed software to the System mounts of a sandbox. Without that, a program would
// silently get another program or library of the same name. The paths must come from the user.
type Software struct {
	Spec *Spec
	Home string // the user's home directory, without symbolic links
	// IsUntrusted reports whether a job or an untrusted project controls a path. Such a path is never added, and its
	// symbolic links are not followed.
	IsUntrusted func(path string) bool
	// Writable lists directories in which an untrusted project or job may have created symbolic links. A path is not
	// added if such a link leads it out of its directory. The exception is a path in one of the environments Active,
	// which the user has activated.
	Writable []string
	Active   []string
}

// refuses reports whether an untrusted project or job may have chosen where a path leads.
func (s Software) refuses(path string) bool {
	isActive := slices.ContainsFunc(s.Active, func(prefix string) bool { return isBelow(filepath.Clean(path), prefix) })
	leaves := func(dir string) bool { return disk.HasLinkIn(path, dir) && !isBelow(realPath(path), dir) }
	return s.IsUntrusted(path) || (!isActive && slices.ContainsFunc(s.Writable, leaves))
}

// AddPathEntry adds the installation of one directory of the variable PATH.
func (s Software) AddPathEntry(dir string) {
	s.addInstallation(dir)
	s.AddProgram(filepath.Join(dir, "python3")) // in a virtual environment, it is a link to another installation
}

// maxLinks limits the symbolic links in the resolution of one path, as in Linux.
const maxLinks = 40

// AddProgram adds the installation of a program, and those that its links lead through.
func (s Software) AddProgram(path string) {
	if _, err := exec.LookPath(path); err != nil || !filepath.IsAbs(path) {
		return
	}

	program := realPath(path)
	for hops := range maxLinks {
		if s.refuses(path) {
			return
		}
		dir := filepath.Dir(path)
		isDetour := func(own string) bool { return hops > 0 && isBelow(program, own) && !isBelow(realPath(dir), own) }
		if slices.ContainsFunc(s.Writable, isDetour) {
			return
		}
		s.addInstallation(dir)

		target, err := os.Readlink(path)
		if err != nil {
			return
		}
		path = target
		if !filepath.IsAbs(target) {
			path = filepath.Join(realPath(dir), target)
		}
		path = filepath.Clean(path)
		if realPath(path) != program { // the target has ".." after a link
			path = program
		}
	}
}

// installationEntries are the entries beside a directory of programs that belong to the same installation.
var installationEntries = strings.Fields("lib lib64 libexec bin include share etc ssl conf release pyvenv.cfg conda-meta versions version")

// addInstallation adds a directory of programs, and the libraries beside it. It does not add their whole parent,
// which may be a directory of the user's own. It does not follow a link out of that parent, because the installation
// may belong to an untrusted project.
func (s Software) addInstallation(programs string) {
	if !s.Add(programs) {
		return
	}

	prefix := filepath.Dir(programs)
	entries := installationEntries
	switch name := filepath.Base(programs); {
	case name != "bin" && name != "shims":
		return
	case realPath(prefix) == s.Home || realPath(prefix) == filepath.Join(s.Home, ".local"):
		entries = entries[:1]
	}
	for _, name := range entries {
		if entry := filepath.Join(prefix, name); isBelow(realPath(entry), realPath(prefix)) {
			s.Add(entry)
		}
	}
}

// Add adds a file or directory, and reports whether it is new. It never adds the home directory or a directory
// above it.
func (s Software) Add(path string) bool {
	real, err := filepath.EvalSymlinks(path)
	if err != nil || !filepath.IsAbs(path) {
		return false
	}
	containsHome := real == "/" || isBelow(s.Home, real)
	if containsHome || s.refuses(path) {
		return false
	}

	before := len(s.Spec.System)
	for _, at := range []string{real, filepath.Clean(path)} {
		if b := (mountns.Bind{Path: at, Real: real, ReadOnly: true}); !s.Spec.Shows(b) {
			s.Spec.System = append(slices.Clip(s.Spec.System), b)
		}
	}
	return len(s.Spec.System) > before
}

// realPath returns path without symbolic links, or path itself if it does not exist.
func realPath(path string) string {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	return path
}

// isBelow reports whether a clean path is dir, or inside it.
func isBelow(path, dir string) bool { return strings.HasPrefix(path+"/", dir+"/") }
