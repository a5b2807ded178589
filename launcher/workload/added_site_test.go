package workload_test

import (
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

func TestCheckAddedSite(t *testing.T) {
	isRemote := func(s *sites.Site) bool { return !strings.HasPrefix(s.Name, "local") }
	for _, test := range []struct {
		name    string
		edit    func(j *workload.Job, present, added *sites.Site)
		refused bool
	}{
		{"plain", func(_ *workload.Job, _, _ *sites.Site) {}, false},
		{"local run", func(_ *workload.Job, present, _ *sites.Site) { present.Name = "local" }, true},
		{"same login", func(_ *workload.Job, present, _ *sites.Site) { present.Kind.Here = true }, true},
		{"restricted", func(j *workload.Job, _, _ *sites.Site) { j.Sites = []string{"a"} }, true},
		{"input at a site", func(j *workload.Job, _, _ *sites.Site) { j.Inputs = []workload.Input{{Site: "a", Src: "/data"}} }, true},
		{"table at a site", func(j *workload.Job, _, _ *sites.Site) { j.Request.Spec.Table = "das:/t.csv" }, true},
		{"results at a site", func(j *workload.Job, _, _ *sites.Site) { j.SiteOut = sites.Path{Site: "a", Path: "/out"} }, false},
		{"kept data", func(j *workload.Job, _, added *sites.Site) {
			j.SiteOut = sites.Path{Site: "a", Path: "/out"}
			added.DataStaysAtSite = true
		}, true},
		{"sandbox", func(_ *workload.Job, _, added *sites.Site) { added.Sandbox = true }, true},
		{"own packages", func(_ *workload.Job, _, added *sites.Site) { added.With = []string{"gsl"} }, true},
		{"no layer for other sites", func(_ *workload.Job, present, _ *sites.Site) { present.With = []string{"gsl"} }, true},
		{"packages for all sites", func(j *workload.Job, _, _ *sites.Site) { j.Packages = software.List{{Except: true}} }, false},
		{"packages in place", func(j *workload.Job, present, added *sites.Site) {
			j.Packages = software.List{{Sites: []string{"local"}}}
			present.Name = "local"
			added.Name = "local-too"
		}, true},
		{"variable not in setup", func(j *workload.Job, _, _ *sites.Site) { j.SetupVariables = []string{"DATA"} }, true},
		{"variable in setup", func(j *workload.Job, _, added *sites.Site) {
			j.SetupVariables = []string{"DATA"}
			added.Setup = []string{"export DATA=/data"}
		}, false},
	} {
		var job workload.Job
		present := &sites.Site{Name: "a"}
		added := &sites.Site{Name: "b"}
		test.edit(&job, present, added)
		if err := job.CheckAddedSite(added, []*sites.Site{present}, isRemote); (err != nil) != test.refused {
			t.Errorf("%s: got %v, want a refusal: %t", test.name, err, test.refused)
		}
	}
}
