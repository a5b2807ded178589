//go:build unix

package runner

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/pilot/hub"
	"github.com/zorilla-grid/zorilla/staging"
)

// A stranger is a member of a real session that has no part in any job. It knows the jobs' IDs, as all
// members do.
type stranger struct {
	t        *testing.T
	runner   *Runner
	endpoint *transport.Endpoint
}

func (s *stranger) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func newStranger(t *testing.T) *stranger {
	s := &stranger{t: t}
	dir := t.TempDir()
	r, err := Up(context.WithoutCancel(t.Context()), Config{
		Name:      "test", // a named session saves its certificate authority
		SelfPilot: true,
		Sites:     []*sites.Site{sites.LocalSite()},
		Access:    sites.Access{Backends: []gat.Backend{local.Backend{}}, Home: dir},
		State:     filepath.Join(dir, "state"),
	})
	s.must(err)
	t.Cleanup(func() { r.Down(true) })

	authority, err := ca.ParseAuthority(r.keys.Authority)
	s.must(err)
	s.runner = r
	s.endpoint = hostile.Connect(t, authority, r.session.Endpoint, nil)
	r.agent.Swarms().AddSites(t.Context(), []wire.SiteRate{{Site: "hostile"}}) // swarms refuse unknown sites anyway
	return s
}

// during calls attack while the program of a job with checkpoints runs. The job must then succeed.
func (s *stranger) during(job workload.Job, attack func(wire.JobID)) {
	dir := s.t.TempDir()
	pipe := filepath.Join(dir, "pipe")
	s.must(syscall.Mkfifo(pipe, 0o600))
	job.App = "cat"
	job.Args = []string{pipe}
	job.Runtime = "command"
	job.Workers = 1
	job.Checkpoint = []string{"state"}
	job.Out = filepath.Join(dir, "out")

	ended := make(chan Result, 1)
	running := make(chan *os.File, 1)
	go func() { ended <- s.runner.RunJob(s.t.Context(), job, Options{}, Stopper{}) }()
	go func() {
		f, _ := os.OpenFile(pipe, os.O_WRONLY, 0) // blocks until the program opens the pipe
		running <- f
	}()

	select {
	case result := <-ended:
		s.t.Fatalf("the job ended early: %+v", result)
	case f := <-running:
		attack(s.runner.jobs.all()[0].jobID)
		s.must(f.Close())
	}
	s.must((<-ended).Err)
}

// wantNoReply checks that the launcher ends a stream without answering its request.
func (s *stranger) wantNoReply(kind wire.StreamKind, request any) {
	s.t.Helper()
	stream, err := s.endpoint.OpenStream(s.t.Context(), s.runner.session.NodeID(), kind)
	s.must(err)
	defer stream.Reset()

	if _, err := transport.Exchange[wire.Message](s.t.Context(), stream, kind, request); err == nil {
		s.t.Errorf("the launcher answered %T%+[1]v", request)
	}
}

func replyTo[R any](s *stranger, kind wire.StreamKind, request any) *R {
	s.t.Helper()
	reply, err := transport.Call[R](s.t.Context(), s.endpoint, s.runner.session.NodeID(), kind, request)
	s.must(err)
	return reply
}

// wantNoCheckpoints checks that the stranger can neither read nor replace the checkpoints of rank 0.
func (s *stranger) wantNoCheckpoints(id wire.JobID) {
	s.t.Helper()
	attempt := wire.Attempt{Attempt: 1}
	for _, request := range []wire.Message{
		&wire.CheckpointWanted{Job: id, Of: attempt},
		&wire.NewVersion{Job: id, Of: attempt, Checkpoint: 1},
	} {
		if reply := replyTo[wire.VersionReply](s, wire.StreamVersions, request); !reply.Unknown {
			s.t.Errorf("reply to a %T: got %+v, want a refusal", request, reply)
		}
	}
}

func TestStrangerCannotPoseAsWorker(t *testing.T) {
	t.Parallel()
	s := newStranger(t)
	s.during(workload.Job{}, func(id wire.JobID) {
		s.wantNoCheckpoints(id)
		s.wantNoReply(wire.StreamOutput, &wire.Output{Job: id, Attempt: 1, FD: 1})
		s.wantNoReply(wire.StreamOutput, &wire.Output{Job: id, Attempt: 2, FD: 1})
		s.wantNoReply(wire.StreamOutput, &wire.Output{Job: id, Rank: 1, Attempt: 1, FD: 1})

		secret := filepath.Join(t.TempDir(), "secret")
		s.must(os.WriteFile(secret, []byte("42"), 0o600))
		set, err := staging.Build(t.Context(), []staging.Input{{Src: secret, Dst: "secret"}}, staging.BuildOptions{})
		s.must(err)
		s.runner.agent.Offer(id, set.Set)
		s.wantNoReply(wire.StreamSwarm, &wire.SwarmJoin{Job: id, Root: set.Root(), Tracker: true})

		want := replyTo[wire.Packages](s, wire.StreamPackages, &wire.PackagesWanted{})
		if got := replyTo[wire.Packages](s, wire.StreamPackages, &wire.PackagesWanted{Job: id}); *got != *want {
			t.Errorf("request for packages: got %+v, want %+v as for an unknown job", got, want)
		}
	})
}

func TestStrangerCannotManageSweep(t *testing.T) {
	t.Parallel()
	s := newStranger(t)
	s.during(workload.Job{Sweep: &tasks.Sweep{Numbers: []int{1}}}, func(id wire.JobID) {
		s.wantNoCheckpoints(id)
		if got := replyTo[hub.Answer](s, wire.StreamManagerFiles, &hub.Query{Job: id}); got.Error == "" {
			t.Errorf("got %+v, want a refusal", got)
		}
	})
}

func TestStrangerCannotReportPackages(t *testing.T) {
	t.Parallel()
	s := newStranger(t)
	r := s.runner
	layer := &software.Layer{From: "uv.lock"}
	layer.Name = wire.Digest{1}
	layer.Except = true // all sites use the layer

	want := workload.Job{App: "true", Runtime: "command", Workers: 1, Packages: software.List{layer}, Out: filepath.Join(t.TempDir(), "out")}
	j := newJobRun(&r.cfg, r.dir.Name, "stranger", want, Options{})
	s.must(j.check())
	s.must(j.open(func() error { return r.createJobRecord(j) }))
	defer j.release()
	defer j.events.Close()
	j.origin = newOrigin(t.Context(), j)
	r.enter(t.Context(), j)
	defer r.remove(j)

	stream, err := s.endpoint.OpenStream(t.Context(), s.runner.session.NodeID(), wire.StreamInventory)
	s.must(err)
	defer stream.Close()
	report := inventory.Report{Job: j.jobID, Layer: layer.Name, Platform: software.LocalPlatform(), Emulated: "forged warning"}
	if inventory.Send(t.Context(), stream, report, nil) == nil {
		t.Error("the launcher accepted the report")
	}
}

// A pilot opens a port for a direct connection with a peer. The user's machine must not.
func TestLauncherOpensNoPortForPeer(t *testing.T) {
	t.Parallel()
	s := newStranger(t)
	authority, err := ca.ParseAuthority(s.runner.keys.Authority)
	s.must(err)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var offer atomic.Pointer[wire.Reach]
	peer := hostile.Connect(t, authority, s.endpoint, map[wire.StreamKind]transport.Handler{
		wire.StreamReach: func(_ context.Context, stream *transport.Stream) {
			m, _ := wire.ReadAs[*wire.Reach](stream, 0)
			offer.Store(m)
			cancel()
		},
	})

	launcher := s.runner.session.Endpoint
	launcher.SetDefaultRoute(s.endpoint.ID())
	launcher.Approach(ctx, peer.ID(), time.Minute)
	if got := offer.Load(); got == nil || got.Listens {
		t.Errorf("got %+v, want the addresses of a node that does not listen", got)
	}
}
