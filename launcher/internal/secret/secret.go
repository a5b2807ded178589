// Package secret decides whether a file holds a private key or credentials.
//
// It is the only such rule, for the files of this machine and for those at sites. A private key is recognized by its
// content, and the credentials of common tools by the names of their files. A name alone never makes source code, a
// package or a vocabulary a secret. Case does not matter, because many file systems ignore it.
//
// The package does not decide whether a secret is sent. That depends on who has named it; see project.Secrets.
package secret

import (
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// Is reports whether a regular file is a secret, or is in a directory of secrets. The path has slashes.
func Is(file string, content []byte) bool {
	return IsAtOrBelowName(file) || (NeedsContent(file, int64(len(content))) && HasContent(file, content))
}

// IsAtOrBelowName reports whether [HasName] is true for a slash-separated path, or [HasDirName] for a directory in it.
func IsAtOrBelowName(file string) bool {
	for dir := path.Dir(file); dir != path.Dir(dir); dir = path.Dir(dir) {
		if HasDirName(dir) {
			return true
		}
	}
	return HasName(file)
}

// IsLocal reports whether a regular file of this machine is a secret by its own name or its content. A file that cannot
// be read has no content, and cannot be sent either.
func IsLocal(file string, size int64) bool {
	slashed := filepath.ToSlash(file)
	if HasName(slashed) {
		return true
	}
	if !NeedsContent(slashed, size) {
		return false
	}

	f, err := os.Open(file)
	if err != nil {
		return false
	}
	defer f.Close()
	head := make([]byte, min(size, MaxHead))
	n, _ := io.ReadFull(f, head) // the file may have become shorter
	return HasContent(slashed, head[:n])
}

// isInstalled reports whether a file belongs to an installed package. Packages are public, and some do not work without
// the keys and settings of their tests.
func isInstalled(file string) bool {
	file = "/" + file
	return strings.Contains(file, "/node_modules/") || strings.Contains(file, "/site-packages/")
}
