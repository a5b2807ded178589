//go:build !unix

package gsi

import "io/fs"

// CheckPrivate accepts every file, because on these systems the mode does not show who can read it.
func CheckPrivate(string, fs.FileInfo) error { return nil }
