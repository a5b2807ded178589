//go:build !linux

package record

// Login nodes run Linux. On other systems, a machine is identified by its name alone, and its home
// directory is assumed not to be shared.
func systemID() string { return "" }
func bootID() string   { return "" }

// isSharedFileSystem reports whether a directory is probably shared with other machines.
func isSharedFileSystem(string) bool { return false }
