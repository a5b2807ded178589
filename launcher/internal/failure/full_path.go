package failure

import (
	"fmt"
	"path"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// pathNotFound matches a shell's last message if that is about a program with an absolute path, and captures the path.
var pathNotFound = lazyregexp.New(`: (/[\w./+-]{1,200}): (?:No such file or directory|not found)$`)

// explainFullPath explains the failure of a command that calls a program of this machine by its full path. Only a
// program that is called by its name can be replaced by a copy. The result is "" for any other failure.
func explainFullPath(output string, exit wire.Exit) string {
	m := pathNotFound.FindStringSubmatch(output)
	if m == nil || exit.Code != exitNotFound {
		return ""
	}
	name := path.Base(m[1])
	local := command.SendablePath(name)
	if local == "" {
		return ""
	}
	advice := fmt.Sprintf("to send your copy, write %s in place of that path, and add --input %s", name, usershell.Quote(local))
	return hint.Add("the host has no "+m[1], advice)
}
