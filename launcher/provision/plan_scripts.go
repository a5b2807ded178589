package provision

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/bootstrap"
)

// ScriptPlan describes one of the launcher's own shell scripts. Only its arguments differ between runs.
type ScriptPlan struct {
	Name    string   `json:"name"`
	Purpose string   `json:"purpose"` // the script's purpose, as a phrase
	Sites   []string `json:"sites"`   // names of the sites where the script runs
	Bytes   int      `json:"bytes"`

	// Digest is the first 12 hexadecimal digits of the script's SHA-256, as the run's receipt shows them.
	Digest string `json:"sha256"`
	Text   string `json:"text"`
}

// A scriptName identifies one of the launcher's scripts.
type scriptName string

const (
	bootScriptName    scriptName = "boot.sh"
	probeScriptName   scriptName = "probe.sh"
	uploadScriptName  scriptName = "upload.sh"
	pilotScriptName   scriptName = "pilot.sh"
	pathsScriptName   scriptName = "paths.sh"
	startScriptName   scriptName = "start.sh"
	insideScriptName  scriptName = "inside.sh"
	relayScriptName   scriptName = "relay.sh"
	findScriptName    scriptName = "find.sh"
	cleanScriptName   scriptName = "clean.sh"
	resultsScriptName scriptName = "results.sh"
)

// loginScripts run on every remote host that the launcher logs in to.
var loginScripts = []scriptName{probeScriptName, uploadScriptName, pilotScriptName, findScriptName, cleanScriptName, resultsScriptName}

// planScripts returns the scripts that run at some site, in the order of their use.
func planScripts(sitesOf map[scriptName][]string, paths []string) []ScriptPlan {
	scripts := []struct {
		name       scriptName
		what, text string
	}{
		{bootScriptName, "sets an instance's shutdown timers and traffic quota, as root", bootstrap.Script},
		{probeScriptName, "inspects the host and creates the run's directory", host.ProbeScript},
		{uploadScriptName, "receives the pilot binary", host.UploadScript.Text()},
		{pilotScriptName, "runs the pilot binary, if the run's directory is still private", host.PilotScript.Text()},
		{pathsScriptName, "checks for " + strings.Join(paths, ", ") + ", so that the run uses only hosts that have the paths", host.SurveyScript},
		{startScriptName, "downloads, verifies and starts the pilot in a batch job", host.StartScript()},
		{insideScriptName, "connects to a pilot through the scheduler, if its node cannot reach the hub", insideScript},
		{relayScriptName, "connects to a host behind the login host, if SSH forwarding is disabled", host.RelayScript},
		{findScriptName, "finds the run's directory, if its location was not recorded", host.FindScript},
		{cleanScriptName, "removes the run's processes and files, and reports any that remain", host.CleanScript},
		{resultsScriptName, "checks a directory for results that were not downloaded", host.ResultsScript.Text()},
	}

	var plans []ScriptPlan
	for _, script := range scripts {
		if len(sitesOf[script.name]) == 0 {
			continue
		}
		plans = append(plans, ScriptPlan{
			Name:    string(script.name),
			Purpose: script.what,
			Sites:   sitesOf[script.name],
			Bytes:   len(script.text),
			Digest:  fmt.Sprintf("%.6x", sha256.Sum256([]byte(script.text))),
			Text:    strings.TrimSuffix(script.text, "\n") + "\n",
		})
	}
	return plans
}
