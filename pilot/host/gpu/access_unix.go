//go:build unix

package gpu

import "golang.org/x/sys/unix"

// mayOpen reports whether a device file exists, and its mode and the control group let this process open it. Opening
// the file would start the GPU.
func mayOpen(path string) bool { return unix.Access(path, unix.R_OK) == nil }
