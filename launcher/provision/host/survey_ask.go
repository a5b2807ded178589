package host

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// pathsTimeout limits the check for paths, because a file server may hang.
const pathsTimeout = 30 * time.Second

// SurveyedPaths returns the paths that the hosts of the sites are asked for. It returns nil if
// there is only one host, since there is no choice to make.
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

// HasPaths returns an error for a host that lacks paths of the command which another one has. A
// head node answers for the nodes of its queue.
func (in *Installer) HasPaths(ctx context.Context, h *Host) error {
	paths := in.cfg.Survey.Paths()
	if len(paths) == 0 || h.Behind == "" && len(in.cfg.Site.Hosts) > 0 {
		return nil
	}
	look, cancel := context.WithTimeout(ctx, pathsTimeout)
	defer cancel()
	digits, err := h.Script(look, SurveyScript, nil, paths...)
	if err != nil {
		in.cfg.Log.Info("paths not looked for", "host", h.Name, "error", err)
	}
	return in.cfg.Survey.Answer(ctx, in.cfg.Site.Name, h.Name, string(digits))
}

// SkipSurvey records that one host of the site will not answer the survey.
func (in *Installer) SkipSurvey() { in.cfg.Survey.skip(in.cfg.Site.Name) }

// EndSurvey records that no more hosts of the site will answer the survey.
func (in *Installer) EndSurvey() { in.cfg.Survey.Done(in.cfg.Site.Name) }
