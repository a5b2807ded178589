package disk

import "io/fs"

const hasModeBits = false

// OwnersOf returns false, because files have no numeric owners on Windows.
func OwnersOf(fs.FileInfo) (uid, gid int, ok bool) { return 0, 0, false }

func inGroup(int) bool { return true }
