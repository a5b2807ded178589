//go:build !unix

package sites

import "io/fs"

// foreign trusts everything: who may write where is not in a file's mode here.
func foreign(fs.FileInfo) string { return "" }
