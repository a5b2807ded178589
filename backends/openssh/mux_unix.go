//go:build unix

package openssh

import (
	"os"
	"syscall"
)

// pass sends file descriptors to the master, one per message as it expects.
func (m *mux) pass(files ...*os.File) error {
	for _, f := range files {
		if _, _, err := m.conn.WriteMsgUnix([]byte{0}, syscall.UnixRights(int(f.Fd())), nil); err != nil {
			return err
		}
	}
	return nil
}
