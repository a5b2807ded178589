package provision

import (
	"errors"
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// A missing program is a failed download only if the pilots download their binary.
func TestHeadNodeExplainsMissingPilot(t *testing.T) {
	t.Parallel()
	config := &sites.Site{}
	site := &Site{config: config, request: config.Request()}
	symptom := errors.New("job 7 ended")
	status := gat.JobStatus{Exit: host.ExitNoProgram, Reason: "NonZeroExitCode"}

	head := headNode{site: site, addresses: []string{"10.0.0.1:4000"}}
	golden.Check(t, "download", head.explain(symptom, status, "curl: timeout"))
	head.host = &siteHost{shared: &sharedDir{Host: &host.Host{}, startsPilots: true}}
	golden.Check(t, "shared directory", head.explain(symptom, status, ""))
}
