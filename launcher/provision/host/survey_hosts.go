package host

import (
	"context"

	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// SurveyedPaths returns the paths to check on the hosts of the sites. It returns nil if there is only one
// host, because there is no choice to make.
func SurveyedPaths(paths []string, list []*sites.Site) []string {
	if len(list) == 1 && len(list[0].Hosts) < 2 {
		return nil
	}
	return paths
}

// Expect makes the survey wait for the hosts of a site, unless the site starts with a delay.
func (s *Survey) Expect(site *sites.Site) {
	if site.After == 0 {
		s.change(func() { s.awaited[site.Name] = min(max(1, len(site.Hosts)), MaxHosts) })
	}
}

// HasPaths returns an error if h lacks a path of the command that another host has. A head node represents
// the compute nodes of its cluster.
func (in *Installer) HasPaths(ctx context.Context, h *Host) error {
	paths := in.cfg.Survey.Paths()
	if len(paths) == 0 || in.onlyLeadsToHosts(h) {
		return nil
	}

	checkCtx, cancel := h.Gat.WithTimeout(ctx)
	defer cancel()
	digits, err := h.Script(checkCtx, SurveyScript, nil, paths...)
	if err != nil {
		in.cfg.Log.Info("cannot check the command's paths", "host", h.Name, "error", err)
	}
	return in.cfg.Survey.Answer(ctx, in.cfg.Site.Name, h.Name, string(digits))
}

// onlyLeadsToHosts reports whether h is the login host of a site whose workers run on the hosts behind it.
func (in *Installer) onlyLeadsToHosts(h *Host) bool {
	return h.Behind == "" && len(in.cfg.Site.Hosts) > 0
}

// SkipSurvey records that one host of the site will not report which of the command's paths it has.
func (in *Installer) SkipSurvey() { in.cfg.Survey.skip(in.cfg.Site.Name) }

// EndSurvey records that no more hosts of the site will report which of the command's paths they have.
func (in *Installer) EndSurvey() { in.cfg.Survey.Done(in.cfg.Site.Name) }
