package wire

import "strings"

// A ProjectPath asks workers to mount their directory at the path that the project has on the user's machine. A job
// with guests or a sandbox has none.
type ProjectPath struct {
	Path string `cbor:"1,keyasint"` // absolute and clean
	// Identity tells whether a host has the user's own directory at Path, and not another of that name. It is a result of
	// disk.Identity.
	Identity string `cbor:"2,keyasint,omitempty"`
	// NamedBy is the file of the program that names Path, as the user would type it. A worker then does not start without
	// the mount. If it is empty, the mount is optional.
	NamedBy string `cbor:"3,keyasint,omitempty"`

	// Used has patterns for the entries below Path that the program may reach by their absolute paths. The mount must not
	// hide them. They are relative to Path.
	Used []string `cbor:"4,keyasint,omitempty"`
	// UsedAbove has patterns for the names that the program may use in the directories above Path. The mount must not make
	// them lead to the files of another host.
	UsedAbove []string `cbor:"5,keyasint,omitempty"`
	// PrefersOwn is set if a host that has the user's own directory is to do without the mount.
	PrefersOwn bool `cbor:"6,keyasint,omitempty"`
}

// MaxProjectPaths is the limit for the length of each list in a [ProjectPath].
const MaxProjectPaths = 256

func (p *ProjectPath) validate() error {
	if p == nil {
		return nil
	}
	if rest, isAbsolute := strings.CutPrefix(p.Path, "/"); !isAbsolute || !ValidPath(rest) {
		return invalidf("invalid path %.64q of the project", p.Path)
	}
	return firstError(
		checkText("identity of the project", p.Identity, MaxName),
		checkText("file that names the project", p.NamedBy, MaxPath),
		checkList("paths in the project", p.Used, MaxProjectPaths, MaxPath),
		checkList("names above the project", p.UsedAbove, MaxProjectPaths, MaxPath),
	)
}
