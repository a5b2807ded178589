package provision_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/zorilla-grid/zorilla/backends/all"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// sampleAddresses has the rest of a URL for each way to reach a site.
var sampleAddresses = map[string]string{
	"local":   "",
	"ssh":     "//me@das.example.org",
	"openssh": "//me@das.example.org",
	"gram":    "//das.example.org/jobmanager-slurm",
	"arc":     "//das.example.org",
	"unicore": "//das.example.org:8080/SITE",
	"k8s":     "//das/space",
	"ec2":     "//eu-west-1",
}

// TestOriginOfSiteDoesNotMatter compares the requests and submissions for a site from --site, from a sites
// file and from zorilla sites add, for every backend.
func TestOriginOfSiteDoesNotMatter(t *testing.T) {
	t.Parallel()
	for _, backend := range all.Registry() {
		for _, scheme := range backend.Schemes() {
			t.Run(scheme, func(t *testing.T) {
				address, ok := sampleAddresses[scheme[strings.Index(scheme, "+")+1:]]
				if !ok {
					t.Fatal("add the scheme to sampleAddresses")
				}
				compareOrigins(t, scheme+":"+address)
				compareOrigins(t, scheme+":"+address, "cores=4", `memory="16GB"`)
			})
		}
	}
}

func compareOrigins(t *testing.T, url string, settings ...string) {
	dir := t.TempDir()
	rules := provision.RulesOf(all.NewCatalog(all.Registry()))
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	typed, err := sites.Choose(rules, dir, "", []string{url}, settings...)
	check(err)

	text := fmt.Sprintf("[site.%s]\nurl = %q\n%s\n", typed[0].Name, url, strings.Join(settings, "\n"))
	check(os.WriteFile(filepath.Join(dir, "written.toml"), []byte(text), 0o600))

	entry, err := sites.NewEntry(filepath.Join(dir, "added.toml"), "", url)
	check(err)
	entry.Settings = settings
	_, err = entry.Append(t.Context(), rules)
	check(err)

	options := cmp.Options{
		cmpopts.IgnoreFields(sites.Site{}, "File", "Line", "Keys", "URLs"), // the plan has the URLs
		cmpopts.IgnoreUnexported(sites.Site{}),
	}
	for _, needs := range []sites.Needs{
		{Workers: 1},
		{Workers: 20, Resources: sites.Resources{Cores: 2, Memory: 1 << 30, Disk: 1 << 30}, Elastic: true},
		{Workers: 2, Resources: sites.Resources{GPUs: 1}},
	} {
		want := submissionAt(typed, needs)
		r := want.Request
		if r.Scheduled && (r.Memory < needs.Memory || r.Disk < needs.Disk || r.GPUs < needs.GPUs) {
			t.Errorf("%q, %+v: the request is too small: %+v", settings, needs, r)
		}
		if want.Err != "" && needs.GPUs == 0 { // some backends cannot request GPUs
			t.Errorf("%q, %+v: %s", settings, needs, want.Err)
		}

		for _, file := range []string{"written.toml", "added.toml"} {
			saved, err := sites.Choose(rules, dir, file, nil)
			check(err)
			if diff := cmp.Diff(want, submissionAt(saved, needs), options); diff != "" {
				t.Errorf("%q, %+v (-flags +%s):\n%s", settings, needs, file, diff)
			}
		}
	}
}

// A plannedSubmission has the pilots of a site, and the commands or documents that would request them.
type plannedSubmission struct {
	Request sites.PilotRequest
	Plans   []provision.SitePlan
	Err     string
}

func submissionAt(list []*sites.Site, needs sites.Needs) plannedSubmission {
	cfg := provision.Config{Needs: needs, Settings: workload.Settings{Listen: "me.example.org:7420"}}
	plans, _, err := provision.Describe(cfg, list, provision.PlanOptions{Backends: all.Registry(), Cloud: new(cloud.Account)})
	s := plannedSubmission{Request: provision.Requests(list, needs)[0], Plans: plans}
	if err != nil {
		s.Err = err.Error()
	}
	return s
}
