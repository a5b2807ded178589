package wire

import (
	"errors"
	"path"
	"strings"
)

// MaxBinds limits the paths of a host that a job can bind into its sandbox or image.
const MaxBinds = 64

// A Bind makes a path of a worker's host visible in the worker's sandbox or image. Both paths are clean. They
// are absolute, or begin with the element "~", which stands for the user's home directory on the host.
type Bind struct {
	Source   string
	Target   string
	ReadOnly bool
}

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
	for i, p := range parts {
		parts[i] = path.Clean(p)
		if !path.IsAbs(parts[i]) && !strings.HasPrefix(parts[i]+"/", "~/") {
			return Bind{}, errors.New("a path on the workers' hosts must begin with / or ~/")
		}
	}
	b.Source, b.Target = parts[0], parts[len(parts)-1]
	if b.Target == "/" {
		return Bind{}, errors.New("the root directory cannot be replaced")
	}
	return b, nil
}
