package process

import "io/fs"

const hasModeBits = false

// ownedByUs trusts the access list that Windows gives to what lies in a user's
// own temporary directory.
func ownedByUs(fs.FileInfo) (string, bool) { return "", true }
