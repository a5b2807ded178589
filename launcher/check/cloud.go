package check

import (
	"context"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// cloud checks a cloud site by querying its provider. It starts no instance.
func (c *SiteCheck) cloud(ctx context.Context, site *sites.Site, o Options) {
	client, err := cloud.Open(ctx, o.config, site.Name, site.URLs[0], o.Notify)
	if err != nil {
		c.fail("%v", err)
		return
	}
	defer client.Close()
	began := time.Now()
	if c.Notes, err = client.Check(ctx, site); err != nil {
		c.fail("%v", err)
		return
	}
	c.Warnings = slices.Clone(c.Notes) // show all notes as warnings, because they are about prices and running instances
	c.URL, c.Login = site.URLs[0].Scheme+"://"+site.URLs[0].Host, time.Since(began).Seconds()
}
