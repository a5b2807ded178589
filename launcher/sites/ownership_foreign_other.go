//go:build !unix

package sites

import "io/fs"

// untrustedReason accepts every file, because on this platform the file mode does not show who may write to it.
func untrustedReason(fs.FileInfo) string { return "" }
