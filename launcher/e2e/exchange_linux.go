package e2e

import "golang.org/x/sys/unix"

// Exchange swaps two files in one step, so that a launcher never finds one of them missing.
func Exchange(a, b string) error {
	return unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, unix.RENAME_EXCHANGE)
}
