package host

import (
	"context"
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// A Placement says that the jobs of a session must see their project at the path that it has on this machine, as those
// of "zorilla slurm" must. The zero value requires nothing.
type Placement struct {
	Path string
	Link bool // a symbolic link may be used on a host that forbids mounts
}

// placementScript prints "link" if a directory can be made to appear at the path $1 only with a symbolic link, and "none"
// if that is impossible too. It prints nothing if a mount works, or if it cannot test that. It creates nothing.
const placementScript = `command -v unshare >/dev/null || exit 0
unshare -Urm true 2>/dev/null && exit
parent=$1
until [ -e "$parent/" ]; do parent=${parent%/*}; done
if [ ! -e "$1" ] && [ -w "$parent/" ]; then echo link; else echo none; fi
`

// CanPlace returns an error if h cannot give jobs the path of the session's [Placement]. A head node represents the
// compute nodes of its cluster. A host that cannot be tested passes, because each pilot tests its own host too.
func (in *Installer) CanPlace(ctx context.Context, h *Host) error {
	p := in.cfg.Placement
	if p.Path == "" || in.onlyLeadsToHosts(h) {
		return nil
	}

	ctx, cancel := h.Gat.WithTimeout(ctx)
	defer cancel()
	out, err := h.Script(ctx, placementScript, nil, p.Path)
	if err != nil {
		in.cfg.Log.Info("cannot test mounts", "host", h.Name, "error", err)
	}

	err = fmt.Errorf("jobs cannot have the project at %s, because the host forbids user namespaces", p.Path)
	switch method := strings.TrimSpace(string(out)); {
	case method == "none":
		err = hint.Errorf(err, "run the whole workflow as one job, without Slurm: zorilla run --site %s --cores N --out . COMMAND", in.cfg.Site.Name)
		err = hint.Errorf(err, "if the jobs use a container, name it with zorilla slurm --image")
	case method == "link" && !p.Link:
		err = hint.Errorf(err, "run zorilla slurm --link to use a symbolic link instead")
	default:
		return nil
	}
	return gat.AtSite(h.Name, err)
}
