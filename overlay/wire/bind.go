package wire

import (
	"errors"
	"io/fs"
	"path"
	"strings"
)

// MaxBinds limits the paths of a host that a job can bind into its sandbox or image.
const MaxBinds = 64

// A Bind makes a path visible in a worker's sandbox or image. Both paths are clean. They are absolute, or begin with the
// element "~", which stands for the user's home directory on the host. Source may also be relative to the worker's
// directory, which it then does not leave.
type Bind struct {
	Source   string
	Target   string
	ReadOnly bool
}

// InProject reports whether the source is in the worker's directory, and not elsewhere on its host.
func (b Bind) InProject() bool { return !isHostPath(b.Source) }

func isHostPath(p string) bool { return path.IsAbs(p) || strings.HasPrefix(p+"/", "~/") }

// ParseBind parses SOURCE[:TARGET][:ro|:rw], as Docker and Apptainer do. The default of TARGET is SOURCE.
func ParseBind(text string) (Bind, error) {
	var b Bind
	parts := strings.Split(text, ":")
	if last := parts[len(parts)-1]; len(parts) > 1 && (last == "ro" || last == "rw") {
		b.ReadOnly = last == "ro"
		parts = parts[:len(parts)-1]
	}
	if len(parts) > 2 {
		return Bind{}, errors.New("expected PATH, PATH:ro or SOURCE:TARGET[:ro]")
	}

	b.Source = path.Clean(parts[0])
	b.Target = path.Clean(parts[len(parts)-1])
	leavesProject := b.InProject() && !fs.ValidPath(b.Source)
	switch {
	case !isHostPath(b.Target):
		return Bind{}, errors.New("the target must begin with / or ~/, as in data:/data")
	case parts[0] == "" || isHostPath(parts[0]) != isHostPath(b.Source) || leavesProject:
		return Bind{}, errors.New("the source must be a path of the project, or begin with / or ~/")
	}
	if b.Target == "/" {
		return Bind{}, errors.New("the root directory cannot be replaced")
	}
	return b, nil
}
