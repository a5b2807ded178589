package provision

import (
	"fmt"
	"os"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/pilot/network"
)

// describeNetwork describes whether a job can have a network of its own at a site. A plan does not
// log in, so for a remote site it relies on the result that [NoteNetwork] has cached.
func describeNetwork(site *sites.Site) string {
	const tried = "compute nodes may differ, so the run tests each host"
	if !IsRemote(site) {
		return "on this machine, " + network.Allowed()
	}
	file := networkFile(site)
	method, _ := os.ReadFile(file)
	if info, err := os.Stat(file); err == nil && describeMethod(string(method)) != "" {
		return fmt.Sprintf("private network for the job on the login node: %s (from zorilla sites check on %s); %s", describeMethod(string(method)), info.ModTime().Format(time.DateOnly), tried)
	}
	return "private network for the job: unknown until zorilla sites check tests the login node; " + tried
}

func describeMethod(method string) string {
	switch method {
	case "seccomp", "namespaces":
		return "possible, using " + method
	case "none":
		return "not possible"
	}
	return ""
}

// NoteNetwork caches the method with which a site's login node can give a job a private network:
// "seccomp", "namespaces" or "none". Later plans show it.
func NoteNetwork(site *sites.Site, method string) {
	if IsRemote(site) && describeMethod(method) != "" {
		writeNote(networkFile(site), []byte(method))
	}
}

// networkFile returns the path of a site's cache file, or "" if the user has no cache directory.
func networkFile(site *sites.Site) string { return noteFile("networks", site.URLs[0].Host) }
