package provision

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/provision/cloud/guest"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// ScriptPlan is one of our scripts that a run has /bin/sh run at hosts. What differs
// from run to run are its arguments, which are data.
type ScriptPlan struct {
	Name  string   `json:"name"`
	What  string   `json:"what"`  // it does, a phrase
	Sites []string `json:"sites"` // where
	Bytes int      `json:"bytes"`

	// Digest is the beginning of its SHA-256, as a receipt tells it.
	Digest string `json:"sha256"`
	Text   string `json:"text"`
}

// PlanScripts lists the scripts that a run has run at the sites, in the order of their
// use. Paths are those that are looked for there.
func PlanScripts(list []*sites.Site, paths []string) []ScriptPlan {
	shell := func(s *sites.Site) bool { return !s.Kind.NoShell }
	remote := func(s *sites.Site) bool { return shell(s) && !s.Local() }
	scripts := []struct {
		name, what, text string
		where            func(*sites.Site) bool
	}{
		{"boot.sh", "sets an instance's clocks and traffic quota, as root", guest.Script, func(s *sites.Site) bool { return s.Kind.MakesHosts }},
		{"probe.sh", "looks at a host and makes the run's directory", host.ProbeScript, remote},
		{"upload.sh", "takes the pilot", host.UploadScript, remote},
		{"paths.sh", "looks for " + strings.Join(paths, ", ") + ": the run keeps to hosts that have what others lack", host.SurveyScript, func(s *sites.Site) bool { return len(paths) > 0 && shell(s) }},
		{"start.sh", "begins a pilot in a job: gets its program, checks it and becomes it", host.StartScript(), func(s *sites.Site) bool { return s.Batch() && (s.Shared == "" || s.Shared == "none") }},
		{"inside.sh", "finds the pilot of a job on its node, where the hub is not reached from there", InsideScript, func(s *sites.Site) bool { return s.Batch() && shell(s) }},
		{"relay.sh", "opens a connection to a host behind, where the server forwards none", host.RelayScript, func(s *sites.Site) bool { return len(s.Hosts) > 0 }},
		{"find.sh", "finds the run's directory, where the launcher did not hear of it", host.FindScript, remote},
		{"clean.sh", "sees to it that nothing is left, and says what is", host.CleanScript, shell},
	}
	var plans []ScriptPlan
	for _, x := range scripts {
		var at []string
		for _, s := range list {
			if x.where(s) && !slices.Contains(at, s.Name) {
				at = append(at, s.Name)
			}
		}
		if len(at) > 0 {
			plans = append(plans, ScriptPlan{x.name, x.what, at, len(x.text), fmt.Sprintf("%.6x", sha256.Sum256([]byte(x.text))), strings.TrimSuffix(x.text, "\n") + "\n"})
		}
	}
	return plans
}
