//go:build unix && !linux

package filelock

import "os"

// isNetworked reports whether other hosts may mount the file system of f. Only Linux checks this.
func isNetworked(*os.File) bool { return false }
