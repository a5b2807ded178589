//go:build !unix

package gpu

// mayOpen reports false, because this system has no device files.
func mayOpen(string) bool { return false }
