package provision

import (
	"fmt"
	"os"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// platformLifetime is how long a site's platform is remembered after the last run there.
const platformLifetime = 90 * 24 * time.Hour

// KnownPlatform returns the platform tag that [NotePlatform] has recorded for a site, or "" if it is unknown.
func KnownPlatform(site *sites.Site) string {
	file := platformFile(site)
	info, err := os.Stat(file)
	if err != nil || time.Since(info.ModTime()) > platformLifetime {
		return ""
	}
	platform, _ := os.ReadFile(file) // an unreadable note is the same as none
	return string(platform)
}

// NotePlatform records the platform tag of a remote site's hosts. An empty tag makes the platform unknown.
func NotePlatform(site *sites.Site, platform string) {
	if IsRemote(site) {
		writeNote(platformFile(site), []byte(platform))
	}
}

// platformFile returns the path of a site's note. The queues of one cluster may have different platforms.
func platformFile(site *sites.Site) string {
	return noteFile("platforms", fmt.Sprintf("%q %q", site.Address(), site.Queue))
}
