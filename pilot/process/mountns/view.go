package mountns

import "strings"

// A View shows a worker's directory at another path, for all programs that one process starts.
type View struct {
	// Bind has the directory and its place. Its Path has no symbolic links.
	Bind
	// Name is the path by which programs know that place. It may have symbolic links.
	Name string
	// Kept lists directories of the host below Path that remain visible, relative to it. Real must have their mount points.
	Kept []string

	// Covered is a directory of the host above Path, or empty. The directory Cover replaces it, and so receives the new
	// files there. See [View.WriteCover].
	Covered, Cover string
}

// FirstName returns the name of the entry of v.Covered that leads to v.Path.
func (v *View) FirstName() string {
	name, _, _ := strings.Cut(strings.TrimLeft(v.Path[len(v.Covered):], "/"), "/")
	return name
}
