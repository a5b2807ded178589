package provision

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// hublessKind is a scheduler whose pilots join at a public hub. Either the site has no shell, as with GRAM,
// or its rules forbid processes and ports on the head node. The pilots also download their binary from that
// hub, unless they start from a shared directory.
type hublessKind struct{ queueKind }

func (hublessKind) traits(site *sites.Site) Traits {
	t := Traits{
		Remote:         true,
		Shell:          !site.Kind.NoShell,
		Scheduler:      site.Kind.Queue,
		MayQueue:       true,
		Managed:        true,
		Deferred:       site.After > 0,
		NeedsPublicHub: true,
		OnlySubmits:    namedShared(site) == "" && !needsShared(site),
	}
	if !t.Shell {
		t.pollEvery = time.Minute
	}
	return t
}

func (hublessKind) describe(p *sitePlanner) error {
	if !p.traits.OnlySubmits {
		return queueKind{}.describe(p)
	}
	if p.traits.Shell {
		p.step("log in to the head node with %s, only to find its platform and to run the scheduler's commands", p.logins())
		p.port("none on the head node")
		p.runs(probeScriptName)
	} else {
		p.step("connect to the scheduler with %s; the site has no head node", p.logins())
	}

	p.step("%s", DescribeUpload(p.site, p.binaryText()))
	p.mainStep("%s", noHubWarning)
	p.port("%s", directPort)
	return describeSubmission(p)
}

// inspectHead takes the place of [deployHead] at a site with [Traits].OnlySubmits. It
// assumes that the compute nodes have the platform of the head node, if there is one.
func inspectHead(ctx context.Context, s *Site) (*headNode, error) {
	h := noHead(s)
	if s.traits.Shell {
		head := &host.Host{Name: s.Name(), Gat: s.login.Head()}
		var facts host.Facts
		err := s.login.retry(ctx, head, "probing "+head.Name, func() (err error) {
			facts, err = head.Inspect(ctx)
			return err
		})
		if err != nil {
			return h, err
		}
		h.platform = facts.Platform
	}

	s.status.set(record.SiteStarting)
	return h, nil
}
