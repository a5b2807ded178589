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
}

func (p *ProjectPath) validate() error {
	if p == nil {
		return nil
	}
	if rest, isAbsolute := strings.CutPrefix(p.Path, "/"); !isAbsolute || !ValidPath(rest) {
		return invalidf("invalid path %.64q of the project", p.Path)
	}
	return firstError(checkText("identity of the project", p.Identity, MaxName), checkText("file that names the project", p.NamedBy, MaxPath))
}
