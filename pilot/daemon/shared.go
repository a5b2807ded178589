package daemon

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// trialSize is the size of the file that tests the shared directory. Some file systems store a smaller one in its inode.
const trialSize = 4 << 10

// checkShared tells the launcher if this pilot cannot write to its site's shared directory. The launcher has chosen that
// directory on the head node, and a compute node may lack it or mount it read-only. The user's quota may also be used up.
func (n *node) checkShared() {
	if err := n.tryWriting(n.boot.Shared); err != nil {
		n.log.Info("cannot write to the shared directory", "error", err)
		n.agent.ReportLimit(wire.LimitReached{Limit: wire.LimitSharedDir})
	}
}

// tryWriting writes and syncs a small file in dir. A network file system may report a full quota only then.
func (n *node) tryWriting(dir string) error {
	if err := disk.CheckDir(dir); err != nil {
		return err
	}
	trial, err := os.MkdirTemp(dir, "trial-")
	if err != nil {
		return err
	}

	file := filepath.Join(trial, "file")
	err = os.WriteFile(file, make([]byte, trialSize), 0o600)
	if err == nil {
		err = n.system.SyncTrees(file)
	}
	return errors.Join(err, disk.Remove(trial))
}
