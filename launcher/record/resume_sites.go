package record

import (
	"context"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

const (
	reconnectTime = 15 * time.Second // time for pilots to find a new hub and report their state
	pollInterval  = 100 * time.Millisecond
)

// An EarlierSite describes the resources that earlier launchers created at a site.
type EarlierSite struct {
	HubTokens, PilotTokens []wire.Token
	HasHub                 bool           // a hub may still be running
	HubHost                string         // the host of the site's hub; the login host has the empty name
	Addresses              []string       // addresses at which pilots connect to the hub
	Pilots                 map[string]int // number of pilots started on each host; the login host has the empty name
	Sweep                  bool           // the job that is taken over is a sweep
	Ended                  bool           // that job has ended, so the launcher only downloads its results
	Dropped                bool           // the user has dropped the site
	OtherJobs              bool           // the session has further jobs, which wait for other launchers

	name  string
	job   wire.JobID
	agent *agent.Agent
	ended func() bool
}

// Earlier returns the sites at which earlier launchers created resources that may still exist. The
// parameter name is the run that is taken over, and ended reports whether that run has ended.
func (k *Keys) Earlier(run *Dir, name string, a *agent.Agent, ended func() bool) map[string]*EarlierSite {
	saved := k.Jobs[name]
	sites := make(map[string]*EarlierSite)
	for _, m := range run.Ledger.Open() {
		if !m.Leftover() {
			continue
		}
		s := sites[m.Site]
		if s == nil {
			s = &EarlierSite{
				HubTokens:   slices.Clone(k.Tokens[tokensKey(m.Site, wire.RoleHub)]),
				PilotTokens: slices.Clone(k.Tokens[tokensKey(m.Site, wire.RolePilot)]),
				Pilots:      make(map[string]int),
				Sweep:       saved.Sweep,
				Ended:       saved.Ended != "",
				Dropped:     slices.Contains(k.Updates, RunUpdated{Change: ChangeDropSite, Site: m.Site}),
				OtherJobs:   k.OthersContinue(name),

				name:  m.Site,
				job:   saved.Job,
				agent: a,
				ended: ended,
			}
			sites[m.Site] = s
		}
		if m.Kind == KindPilot {
			s.Pilots[m.Host]++
		}
		if m.Kind == KindHub && !m.Details.Collector {
			s.HasHub = true
			s.HubHost = m.Host
		}
	}

	for site, s := range sites {
		s.Addresses = run.Operations.listening(site, s.HubHost)
	}
	return sites
}

// Wanted waits until the site's pilots have had time to reconnect and there are tasks or workers left to start. It
// returns false if the job or ctx ends first, so that the caller starts no unnecessary pilot.
func (s *EarlierSite) Wanted(ctx context.Context) bool {
	if s.Ended || s.Dropped {
		return false
	}

	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for next := time.Now().Add(reconnectTime); !s.ended(); {
		select {
		case now := <-tick.C:
			if now.Before(next) {
				continue
			}
			next = now.Add(time.Second)
		case <-ctx.Done():
			return false
		}

		open := 0
		err := s.agent.Call(ctx, func(_ mono.Instant, n *core.Node) {
			if s.Sweep {
				tasks, _ := n.Sweep(s.job)
				open = tasks.Waiting + tasks.Assigned
			} else {
				workers, _ := n.Job(s.job)
				open = workers.Open
			}
		})
		if err != nil || open > 0 {
			return err == nil
		}
	}
	return false
}

// Alive returns the number of the site's pilots on the named host.
func (s *EarlierSite) Alive(ctx context.Context, host string) int {
	var peers []wire.Peer
	if s.agent.Call(ctx, func(_ mono.Instant, n *core.Node) { peers = n.Peers() }) != nil {
		return 0
	}
	return len(slices.DeleteFunc(peers, func(p wire.Peer) bool { return p.Role != wire.RolePilot || p.Site != s.name || p.Name != host }))
}
