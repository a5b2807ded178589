package session

import (
	"context"
	"maps"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

// launcherSite is the site of the launcher itself.
const launcherSite = "launcher"

// network makes the session's CA and this machine's node.
func (s *Session) network(ctx context.Context) (err error) {
	if err := s.makeAuthority(); err != nil {
		return err
	}
	identity, err := s.authority.Identity(wire.RoleLauncher, launcherSite)
	if err != nil {
		return err
	}
	s.signer = s.authority.Signer(identity)
	s.Agent = agent.New(s.jobs.Home, s.Log)
	s.Agent.Handle(s.jobs.Effects)
	s.Agent.Swarms().SetSites(ctx, Bandwidths(s.Sites), s.opts.UploadLimit, "")
	cfg := transport.Config{Identity: identity, Signer: s.signer, Logger: s.Log, Handlers: s.Agent.Handlers(), Network: transport.NewHostNetwork(), NoListen: true}
	maps.Copy(cfg.Handlers, s.jobs.Streams)
	versions := filepath.Join(s.Run.Path, record.SavedPrefix+"versions")
	if s.Resumed != "" { // only the killed launcher knew what its chunks were part of
		if err := disk.Remove(versions); err != nil {
			return err
		}
	}
	s.Replicas = replica.New(versions)
	s.Replicas.Handle(cfg.Handlers, s.jobs.Versions)
	if s.Endpoint, err = transport.New(cfg); err != nil {
		return err
	}
	s.Replicas.Endpoint = s.Endpoint
	s.socket = filepath.Join(s.Run.Path, record.NodeSocket)
	l, err := agent.ListenUnix(s.socket)
	if err != nil {
		return err
	}
	s.wg.Go(func() {
		if err := s.Endpoint.Serve(ctx, l, transport.Local); err != nil && ctx.Err() == nil {
			s.Log.Error("listening ended", "error", err)
		}
		l.Close()
		os.Remove(s.socket)
	})
	node := agent.Member(identity)
	node.Lease, node.Alone = s.Patience(), s.Lease()
	node.ManyJobs = !s.OneJob
	node.Name, _ = os.Hostname()
	for _, site := range s.Sites {
		if site.Local() {
			node.Near = append(node.Near, site.Name)
		}
	}
	s.wg.Go(func() { s.Agent.Run(ctx, s.Endpoint, node) })
	return nil
}
