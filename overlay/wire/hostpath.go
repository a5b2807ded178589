package wire

import (
	"encoding/hex"
	"strings"
)

// A HostPath is a path in the command that does not exist on the user's machine, although its directory does.
// It is an input if the worker's host has such a file. Otherwise it is an output, which the program creates in
// the worker's directory.
type HostPath struct {
	Path string // absolute, or starting with "~/"; it may be a pattern
	Base string // the directory, relative to the worker's, that stands for "/" or "~" if the path is an output
}

// hostMark starts a placeholder for the beginning of a [HostPath].
const hostMark = DirMark + "="

// Rest returns the path without a leading "~".
func (p HostPath) Rest() string { return strings.TrimPrefix(p.Path, "~") }

// Arg returns the text for p in an argument: a placeholder, followed by [HostPath.Rest]. The placeholder is
// hexadecimal, so that quoting it for a shell does not change it.
func (p HostPath) Arg() string {
	return hostMark + hex.EncodeToString([]byte(p.Path)) + "=" + hex.EncodeToString([]byte(p.Base)) + p.Rest()
}

// ExpandHostPaths replaces the placeholder of each [HostPath] in arg with the directory that base returns. Call
// it before [ExpandDirMarks].
func ExpandHostPaths(arg string, base func(HostPath) string) string {
	if !strings.Contains(arg, hostMark) {
		return arg
	}

	parts := strings.Split(arg, hostMark)
	for i := 1; i < len(parts); i++ {
		encoded, rest, _ := strings.Cut(parts[i], "/")
		pathText, baseText, _ := strings.Cut(encoded, "=")
		path, pathErr := hex.DecodeString(pathText)
		dir, dirErr := hex.DecodeString(baseText)
		if pathErr == nil && dirErr == nil && ValidPath(string(dir)) {
			parts[i] = base(HostPath{Path: string(path), Base: string(dir)}) + "/" + rest
		}
	}
	return strings.Join(parts, "")
}
