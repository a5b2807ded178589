//go:build !unix

package sites

import "io/fs"

// foreign accepts every file, because on this platform the file mode does not show who may write to it.
func foreign(fs.FileInfo) string { return "" }
