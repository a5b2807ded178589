package provision

import (
	"fmt"
	"os"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
)

// ExpectedSandbox returns the level of sandbox that a site is expected to provide, and a description. A plan does not
// log in, so for a remote site it relies on the level that [NoteSandbox] has cached. Without one it expects the best.
func ExpectedSandbox(site *sites.Site) (level wire.SandboxLevel, description string) {
	const tested = "each pilot tests its own host"
	if !IsRemote(site) {
		level = enter.ExpectedSandbox()
		return level, format.SandboxLevel(level)
	}

	file := sandboxFile(site)
	info, err := os.Stat(file)
	if err != nil {
		return wire.SandboxFull, "unknown until zorilla sites check has run; " + tested
	}
	cached, _ := os.ReadFile(file) // an unreadable note counts as "none"
	level = wire.SandboxLevel(cached)
	if !level.HasNamespaces() && level != wire.SandboxLandlock {
		level = ""
	}
	return level, fmt.Sprintf("%s, from zorilla sites check on %s; %s", format.SandboxLevel(level), info.ModTime().Format(time.DateOnly), tested)
}

// KnownPolicy returns the administrator's rules for sandboxes at a site. They are known only for this machine.
func KnownPolicy(site *sites.Site) isolation.Policy {
	if p, _ := policy.Read(policy.Path); p.Sandbox && !IsRemote(site) { // a plan reports an invalid file elsewhere
		return isolation.AdministratorPolicy()
	}
	return isolation.Policy{}
}

// NoteSandbox caches the level of sandbox that a check has found at a site, which may be "none". Later plans show it.
func NoteSandbox(site *sites.Site, level string) {
	if IsRemote(site) && level != "" {
		writeNote(sandboxFile(site), []byte(level))
	}
}

func sandboxFile(site *sites.Site) string { return noteFile("sandboxes", site.URLs[0].Host) }
