//go:build !linux

package restrict

// ABI returns 0, because Landlock needs Linux.
func ABI() int { return 0 }
