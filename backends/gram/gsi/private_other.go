//go:build !unix

package gsi

import "io/fs"

// checkPrivate accepts every file: its mode does not tell who can read it here.
func checkPrivate(string, fs.FileInfo) error { return nil }
