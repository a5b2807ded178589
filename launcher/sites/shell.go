package sites

import (
	"context"
	"errors"

	"github.com/zorilla-grid/zorilla/gat"
)

// MayRefuseShell reports whether only a command can show that the site's head node is usable. See
// [Site.TryShell].
func (s *Site) MayRefuseShell() bool { return s.Kind.ShellByJob && !s.Kind.NoShell }

// TryShell runs a command over g, a login to the site, and returns s if that succeeds. If the site refuses
// commands, it returns a copy of s without a head node, and the refusal.
func (s *Site) TryShell(ctx context.Context, g *gat.Site) (site *Site, refusal, err error) {
	p, err := g.Run(ctx, gat.Command{Argv: []string{"/bin/sh", "-c", ":"}})
	if e, ok := errors.AsType[*gat.Error](err); ok && errors.Is(err, gat.ErrForwarding) {
		headless := *s
		headless.dropHead()
		return &headless, e.Err, nil
	}
	if err != nil {
		return nil, nil, err
	}
	defer p.Close()
	_, err = p.Wait()
	return s, nil, err
}

// dropHead makes s a site without a shell, and clears the settings that need a head node.
func (s *Site) dropHead() {
	s.Kind.NoShell = true
	s.NoHub = false
	s.Cache = Cache{}
	s.Shared = ""
	s.HubCPU = 0
	s.HubBandwidth = 0
	s.Public = ""
	s.UsesPublicHub = false
}
