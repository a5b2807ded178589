package workload

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
)

func TestKeptData(t *testing.T) {
	all := []software.Site{{Name: "laptop", Local: true}, {Name: "lab"}, {Name: "vault", KeepsData: true}}
	kept := []Input{{Site: "vault"}}
	atVault := []string{"vault"}
	for name, c := range map[string]struct {
		job     Job
		allowed bool
	}{
		"input to this machine":   {Job{Inputs: kept, Sites: []string{"laptop", "vault"}}, true},
		"input to another site":   {Job{Inputs: kept}, false},
		"input to guests":         {Job{Inputs: kept, Sites: atVault, Guests: true}, false},
		"input from another site": {Job{Inputs: []Input{{Site: "lab"}}}, true},
		"files of tasks":          {Job{SiteValues: SiteValues{Sites: atVault}}, false},
		"results to another site": {Job{Sites: atVault, SiteOut: sites.Path{Site: "lab"}}, false},
		"results of other sites":  {Job{SiteOut: sites.Path{Site: "vault"}}, true},
	} {
		r := &resolver{job: &c.job}
		if err := r.checkKeptData(all); (err == nil) != c.allowed {
			t.Errorf("%s: got error %v, want allowed = %v", name, err, c.allowed)
		}
	}
}
