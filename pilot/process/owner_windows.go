package process

import "io/fs"

const hasModeBits = false

// ownedByUs always reports true. It relies on the access control list that Windows applies to files in a
// user's temporary directory.
func ownedByUs(fs.FileInfo) (string, bool) { return "", true }
