package provision

import (
	"fmt"
	"os"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter"
)

// DescribeSandbox describes the level of sandbox that a site is expected to provide. A plan does not log in, so for
// a remote site it relies on the level that [NoteSandbox] has cached.
func DescribeSandbox(site *sites.Site) string {
	const tested = "each pilot tests its own host"
	if !IsRemote(site) {
		return format.SandboxLevel(enter.ExpectedSandbox())
	}
	file := sandboxFile(site)
	level, _ := os.ReadFile(file)
	if info, err := os.Stat(file); err == nil {
		return fmt.Sprintf("%s, from zorilla sites check on %s; %s", format.SandboxLevel(wire.SandboxLevel(level)), info.ModTime().Format(time.DateOnly), tested)
	}
	return "unknown until zorilla sites check has run; " + tested
}

// NoteSandbox caches the level of sandbox that a check has found at a site, which may be "none". Later plans show it.
func NoteSandbox(site *sites.Site, level string) {
	if IsRemote(site) && level != "" {
		writeNote(sandboxFile(site), []byte(level))
	}
}

func sandboxFile(site *sites.Site) string { return noteFile("sandboxes", site.URLs[0].Host) }
