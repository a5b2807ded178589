package disk

import "io/fs"

const hasModeBits = false

func ownersOf(fs.FileInfo) (uid, gid int, ok bool) { return 0, 0, false }

func inGroup(int) bool { return true }
