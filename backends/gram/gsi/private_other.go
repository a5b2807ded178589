//go:build !unix

package gsi

import "io/fs"

// checkPrivate accepts every file, because on these systems the mode does not show who can read it.
func checkPrivate(string, fs.FileInfo) error { return nil }
