package runner_test

import (
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// A receipt and a plan identify a script by the same size and digest.
func TestPlanNamesScriptsAsReceiptsDo(t *testing.T) {
	t.Parallel()
	app := filepath.Join(t.TempDir(), "app.sh")
	if err := os.WriteFile(app, []byte("#!/bin/sh\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	u, err := url.Parse("ssh://me@head")
	if err != nil {
		t.Fatal(err)
	}
	sites := []*sites.Site{sites.LocalSite(), {Name: "das", URLs: []*url.URL{u}, Hosts: []string{"node1"}, Slots: 1}}
	plan, err := runner.PlanRun(t.Context(), runner.Config{Sites: sites}, workload.Job{App: app, Workers: 1}, runner.Options{})
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, s := range plan.Scripts {
		names = append(names, s.Name)
		inReceipt := gat.Command{Argv: []string{"/bin/sh", "-c", s.Text}}.Text()
		if !strings.Contains(inReceipt, strconv.Itoa(s.Bytes)) || !strings.Contains(inReceipt, s.Digest) {
			t.Errorf("%s: the plan has %d bytes and digest %s, but the receipt has %s", s.Name, s.Bytes, s.Digest, inReceipt)
		}
	}
	if diff := cmp.Diff([]string{"probe.sh", "upload.sh", "pilot.sh", "relay.sh", "find.sh", "clean.sh", "results.sh"}, names); diff != "" {
		t.Errorf("scripts (-want +got):\n%s", diff)
	}
}
