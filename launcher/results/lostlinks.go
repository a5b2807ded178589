package results

import (
	"fmt"
	"path"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/codefile"
)

// noteLostLink records a link or a named pipe that is not created on this machine, given its path in the output directory.
// Those in caches do not count, and neither do links to logs, which Weights & Biases makes for each run.
func (o *Outputs) noteLostLink(name string) {
	_, name, _ = strings.Cut(name, "/")
	if !codefile.IsByproduct("/"+name) && !staging.IsSetAside(name) && path.Ext(name) != ".log" {
		o.lostLink.CompareAndSwap(nil, &name)
	}
}

// LostLinks returns an error if a program has made a link or a named pipe that is left out of its results.
func (o *Outputs) LostLinks() error {
	name := o.lostLink.Load()
	if name == nil {
		return nil
	}
	err := fmt.Errorf("named pipes, or links that may lead out of the project, are not in place, such as %s", format.Shown(format.Shortened(*name, 200)))
	err = hint.Errorf(err, "create them with mkfifo or ln -s; the warnings above name the targets of the links")
	return hint.Errorf(err, "if they are not results, remove them at the end of your program, or select the results with --return")
}
