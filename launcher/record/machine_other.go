//go:build !linux && !darwin

package record

// isSharedFileSystem returns false. On this system, a home directory is assumed not to be shared.
func isSharedFileSystem(string) bool { return false }
