// Package mountns makes a directory appear at another absolute path, without root.
//
// There are two methods. [Mount] works in a user and mount namespace, which package enter creates.
// It can use any path and changes nothing on the host, but some hosts forbid such namespaces.
// [Link] makes a symbolic link, and so needs a place where the user may write.
//
// A [View] is like Mount for a process that starts many programs, so that those pay nothing for it.
// A [Root] goes further than Mount: it replaces the whole file system, for a sandbox or a container.
package mountns

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A Bind makes the directory or file Real appear at Path. Both paths are absolute.
type Bind struct {
	Path, Real string
	ReadOnly   bool // outside a [Root], Path must be Real, and have no symbolic links
}

// CoveredBy reports whether one of the binds already makes b.Real appear at b.Path, with at least the access of b.
func (b Bind) CoveredBy(binds []Bind) bool {
	return slices.ContainsFunc(binds, func(other Bind) bool {
		rest, inside := strings.CutPrefix(b.Path+"/", other.Path+"/")
		hasAccess := b.ReadOnly || !other.ReadOnly
		return inside && filepath.Join(other.Real, rest) == b.Real && hasAccess
	})
}

// An Overlayfs gives a process a writable view of the directory Lower, at the same path, without changing that directory.
// The process's changes go to Upper. Work is an empty directory for the kernel, on the same file system as Upper.
type Overlayfs struct{ Lower, Upper, Work string }

// NeedsUserNamespace reports whether this user can mount an [Overlayfs] only in a user namespace.
func NeedsUserNamespace() bool { return os.Geteuid() != 0 }

// Devices returns the paths of the devices that every program may use.
func Devices() []string {
	return []string{"/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom", "/dev/tty"}
}

// InEffect reports whether b.Path already refers to the directory b.Real.
func (b Bind) InEffect() bool {
	here, err := os.Stat(b.Path)
	if err != nil {
		return false
	}
	wanted, err := os.Stat(b.Real)
	return err == nil && os.SameFile(here, wanted)
}

// existing returns the longest prefix of path that is a directory visible to this user.
func existing(path string) string {
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			break
		}
	}
	return path
}
