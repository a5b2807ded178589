package cloudtest_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/cloudtest"
)

func TestConformance(t *testing.T) {
	for _, b := range []cloudtest.Behavior{{}, {NoFleets: true}} {
		p := new(cloudtest.Provider)
		p.Set(b)
		open := func() iaas.Cloud {
			login, _ := p.Open(t.Context(), gat.Target{})
			return login.(iaas.Cloud)
		}

		tags := iaas.Tags{Run: "abcdefgh", Site: "sky", Owner: "ada", Expires: time.Now().Add(time.Hour)}
		gattest.TestCloud(t, open, iaas.Query{}, iaas.Firewall{Tags: tags})
	}
}
