//go:build !linux && !darwin

package disk

// FreeInodes returns false: this system does not limit the number of files.
func FreeInodes(string) (int64, bool) { return 0, false }
