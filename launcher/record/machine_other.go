//go:build !linux

package record

// What login nodes run is Linux; elsewhere a machine is known by its name, and a home directory
// is its own.
func key() string  { return "" }
func boot() string { return "" }

// networked reports whether other machines most likely see a directory too.
func networked(string) bool { return false }
