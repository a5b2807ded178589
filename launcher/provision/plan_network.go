package provision

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/pilot/network"
)

// NotedNetwork tells whether a job can have a network of its own at a site. A plan logs in nowhere, so of
// another machine it knows what [NoteNetwork] has kept.
func NotedNetwork(site *sites.Site) string {
	const tried = "compute nodes may differ, and each host is tried"
	if site.Local() {
		text := "the job's own network on this machine: " + network.Allowed()
		if site.Batch() {
			text += "; " + tried
		}
		return text
	}
	file := networkFile(site)
	way, _ := os.ReadFile(file)
	if info, err := os.Stat(file); err == nil && describeWay(string(way)) != "" {
		return fmt.Sprintf("the job's own network on the login node: %s (zorilla sites check, %s); %s", describeWay(string(way)), info.ModTime().Format(time.DateOnly), tried)
	}
	return "the job's own network: zorilla sites check tells what the login node allows; " + tried
}

func describeWay(way string) string {
	switch way {
	case "seccomp", "namespaces":
		return "possible, by " + way
	case "none":
		return "not possible"
	}
	return ""
}

// NoteNetwork keeps, in the user's cache, the way that a check has found on a site's login node.
func NoteNetwork(site *sites.Site, way string) {
	if file := networkFile(site); !site.Local() && file != "" && describeWay(way) != "" && os.MkdirAll(filepath.Dir(file), 0o700) == nil {
		os.WriteFile(file, []byte(way), 0o600) //nolint:errcheck // then plans do not know
	}
}

// networkFile is empty where the user has no cache.
func networkFile(site *sites.Site) string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "zorilla", "networks", fmt.Sprintf("%.8x", sha256.Sum256([]byte(site.URLs[0].Host))))
}
