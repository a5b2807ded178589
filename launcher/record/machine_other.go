//go:build !linux

package record

// Login nodes run Linux. On other systems, a machine is identified by its name alone, and its home
// directory is assumed not to be shared.
func key() string  { return "" }
func boot() string { return "" }

// networked reports whether a directory is probably shared with other machines.
func networked(string) bool { return false }
