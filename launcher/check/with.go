package check

import (
	"context"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
)

// packagePlatforms maps the platforms of hosts to those for which their packages are resolved.
var packagePlatforms = map[string]string{
	"linux/amd64":   "manylinux_2_28_x86_64",
	"linux/arm64":   "manylinux_2_28_aarch64",
	"linux/ppc64le": "manylinux_2_28_ppc64le",
	"darwin/amd64":  "macosx_14_0_x86_64",
	"darwin/arm64":  "macosx_14_0_arm64",
}

// resolveWith marks the site as unusable if the conda packages of its key "with" cannot be resolved. It downloads
// no packages.
func (c *SiteCheck) resolveWith(ctx context.Context, site *sites.Site) {
	platform := packagePlatforms[c.Platform]
	if len(site.With) == 0 || platform == "" {
		return
	}
	layers, err := software.Find(software.Options{Command: []string{"true"}, Choice: software.None, With: site.With})
	if err != nil {
		c.fail("%w", err)
	}
	for _, layer := range layers {
		if _, err := layer.Plan(ctx, platform); err != nil {
			c.fail("%w", err)
		}
	}
}
