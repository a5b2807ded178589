package daemon

import (
	"os"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// checkShared tells the launcher if this pilot cannot write to its site's shared directory. The launcher has chosen that
// directory on the head node, and a compute node may lack it or mount it read-only.
func (n *node) checkShared() {
	if err := tryWriting(n.boot.Shared); err != nil {
		n.log.Info("cannot write to the shared directory", "error", err)
		n.agent.ReportLimit(wire.LimitReached{Limit: wire.LimitSharedDir})
	}
}

func tryWriting(dir string) error {
	if err := disk.CheckDir(dir); err != nil {
		return err
	}
	trial, err := os.MkdirTemp(dir, "trial-")
	if err != nil {
		return err
	}
	return os.Remove(trial)
}
