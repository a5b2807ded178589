// Package platform describes the operating system, C library and processor of a host.
package platform

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// ParseTag parses a platform tag that a site has sent. Parts of the tag appear in paths, URLs and the
// arguments of tools, so only lower-case letters, digits and underscores are valid.
func ParseTag(tag string) (Platform, error) {
	if strings.Trim(tag, "abcdefghijklmnopqrstuvwxyz0123456789_") != "" {
		return Platform{}, fmt.Errorf("unknown platform %q", tag)
	}
	return Parse(tag)
}

// A Platform is a host's operating system and processor, as in the platform tags of wheels.
type Platform struct {
	Family       string // "manylinux", "musllinux", "macosx", "win" or "linux"
	Major, Minor int    // version of the C library, or of the operating system
	Machine      string
}

// Parse reads a name such as "manylinux_2_36_x86_64".
func Parse(s string) (p Platform, err error) {
	bad := fmt.Errorf("unknown platform %q", s)
	family, rest, ok := strings.Cut(s, "_")
	if !ok {
		return p, bad
	}

	switch family {
	case "win", "linux":
		return Platform{Family: family, Machine: rest}, nil
	case "manylinux1":
		return Platform{"manylinux", 2, 5, rest}, nil
	case "manylinux2010":
		return Platform{"manylinux", 2, 12, rest}, nil
	case "manylinux2014":
		return Platform{"manylinux", 2, 17, rest}, nil
	case "manylinux", "musllinux", "macosx":
		parts := strings.SplitN(rest, "_", 3)
		if len(parts) < 3 {
			return p, bad
		}
		p = Platform{Family: family, Machine: parts[2]}
		var e1, e2 error
		p.Major, e1 = strconv.Atoi(parts[0])
		p.Minor, e2 = strconv.Atoi(parts[1])
		if e1 == nil && e2 == nil {
			return p, nil
		}
	}
	return p, bad
}

// IsLinux reports whether the platform is a Linux one.
func (p Platform) IsLinux() bool { return p.Family == "manylinux" || p.Family == "musllinux" }

// String describes the platform for the user.
func (p Platform) String() string {
	switch p.Family {
	case "manylinux":
		return fmt.Sprintf("Linux on %s with glibc %d.%d", p.Machine, p.Major, p.Minor)
	case "musllinux":
		return "Linux on " + p.Machine + " with musl"
	case "macosx":
		return "macOS on " + p.Machine
	}
	return "Windows on " + p.Machine
}

// IsLikeThisMachine reports whether the platform has the operating system and processor of this machine.
func (p Platform) IsLikeThisMachine() bool {
	here := Local()
	return here.Family == p.Family && here.Machine == p.Machine
}

// Local returns the platform of this machine. It is the zero value if package managers have no name for it.
func Local() Platform {
	p, _ := Parse(install.Platform()) // see above
	return p
}
