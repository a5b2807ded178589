package check

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// cloud checks a cloud site by querying its provider. It starts no instance.
func (c *SiteCheck) cloud(ctx context.Context, site *sites.Site, o Options) {
	client, err := cloud.Open(ctx, o.config, site.Name, site.URLs[0], o.Notify)
	if err != nil {
		c.fail("%w", err)
		return
	}
	defer client.Close()
	began := time.Now()
	notes, unverified, err := client.Check(ctx, o.config, site)
	c.Unverified = unverified
	for _, text := range notes {
		c.note("%s", text)
	}
	if err != nil {
		c.fail("%w", err)
		return
	}
	if o.Probe != nil {
		c.Unverified = nil // the test job verifies them
	} else if len(c.Unverified) > 0 {
		c.note("%s", hint.Add("not verified, because that needs an instance: "+strings.Join(c.Unverified, ", "), "add --deep to try one instance for a few cents"))
	}
	c.Warnings = slices.Clone(c.Notes) // show all notes as warnings, because they are about prices and running instances
	c.Login = time.Since(began).Seconds()
	c.URL = site.URLs[0].Scheme + "://" + site.URLs[0].Host
}
