//go:build linux || darwin

package process

import (
	"io/fs"
	"os"
	"strconv"
	"syscall"
)

const hasModeBits = true

func ownedByUs(fi fs.FileInfo) (owner string, ours bool) {
	st, ok := fi.Sys().(*syscall.Stat_t)
	if !ok {
		return "an unknown user", false
	}
	return "user id " + strconv.Itoa(int(st.Uid)), int(st.Uid) == os.Geteuid()
}
