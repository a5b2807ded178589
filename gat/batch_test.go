package gat_test

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

func cluster() *gatmem.Machine {
	m := gatmem.New()
	m.HoldJobs = true
	m.Queue = &gat.QueueInfo{Scheduler: "Mem", Queues: []gat.QueueState{{Name: "all", Default: true, Usable: true}}}
	return m
}

// Site.Head bypasses the queue. It shares and renews the site's login, which remains open when the head is
// closed.
func TestHead(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := cluster()
		s := site(t, gat.SiteConfig{}, gatmem.Backend{"": m}, "mem:")
		head := s.Head()
		queued, err := s.Submit(t.Context(), gat.JobSpec{Argv: tool("sleep")})
		if err != nil {
			t.Fatal(err)
		}
		started, err := head.Submit(t.Context(), gat.JobSpec{Argv: tool("sleep")})
		if err != nil {
			t.Fatal(err)
		}
		for _, test := range []struct {
			site *gat.Site
			id   gat.JobID
			want gat.State
		}{{s, queued[0], gat.Queued}, {head, started[0], gat.Running}} {
			if all, err := test.site.Status(t.Context(), test.id); err != nil || all[0].State != test.want {
				t.Errorf("%s: status is %v, %v, want %v", test.site.Name(), all, err, test.want)
			}
		}
		if n := m.Calls(gat.OpLogIn); n != 1 || m.Logins() != 1 || head.Name() != "das/head" {
			t.Errorf("%d logins made, %d open, the head is called %s", n, m.Logins(), head.Name())
		}
		m.Break(errors.New("cut"))
		synctest.Wait()
		if out, err := output(t.Context(), head, tool("args", "x")...); err != nil || out != "x\x00" {
			t.Errorf("the head after the connection broke: %q, %v", out, err)
		}
		if err := head.Close(); err != nil || m.Logins() != 1 {
			t.Errorf("after the head was closed %d logins are open, %v", m.Logins(), err)
		}
		if _, err := s.Describe(t.Context()); err != nil || m.Calls(gat.OpLogIn) != 2 {
			t.Errorf("the site afterwards: %v, %d logins", err, m.Calls(gat.OpLogIn))
		}
	})
}

// At a site without a scheduler, the scheduler operations return ErrCannot.
func TestNoQueue(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := site(t, gat.SiteConfig{}, gatmem.Backend{"": gatmem.New()}, "mem:")
		_, describe := s.Describe(t.Context())
		_, inside := s.Inside(t.Context(), "job.1.mem", 0, gat.Command{Argv: tool("args")})
		_, find := s.Find(t.Context(), "x", time.Time{})
		head := s.Head()
		defer head.Close()
		_, run := head.Run(t.Context(), gat.Command{Argv: tool("args")})
		for name, err := range map[string]error{"describe": describe, "inside": inside, "find": find, "head": run} {
			if !errors.Is(err, gat.ErrCannot) {
				t.Errorf("%s: %v, want it to match ErrCannot", name, err)
			}
		}
	})
}

func TestQueueAbilities(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := cluster()
		s := site(t, gat.SiteConfig{}, gatmem.Backend{"": m}, "mem:")
		if info, err := s.Describe(t.Context()); err != nil || !cmp.Equal(info, *m.Queue) {
			t.Errorf("the description is %+v, %v", info, err)
		}
		ids, err := s.Submit(t.Context(), gat.JobSpec{Argv: tool("sleep"), Count: 2, Name: "mine"})
		if err != nil {
			t.Fatal(err)
		}
		if found, err := s.Find(t.Context(), "mine", time.Now()); err != nil || len(found) != 2 || found[0].ID != ids[0] {
			t.Errorf("Find = %v, %v; want both jobs", found, err)
		}
		if found, err := s.Find(t.Context(), "others", time.Time{}); err != nil || len(found) != 0 {
			t.Errorf("Find with another name = %v, %v; want none", found, err)
		}
		inside := func(id gat.JobID) error {
			p, err := s.Inside(t.Context(), id, 0, gat.Command{Argv: tool("args")})
			if err == nil {
				p.Close()
			}
			return err
		}
		if err := inside(ids[0]); gat.ClassOf(err) != gat.NotFound {
			t.Errorf("inside a queued job: got %v, want class not found", err)
		}
		m.Start(ids[0])
		if err := inside(ids[0]); err != nil {
			t.Errorf("inside a running job: %v", err)
		}
		if err := inside("no job"); gat.ClassOf(err) != gat.Invalid {
			t.Errorf("inside a job with an invalid ID: got %v, want class invalid", err)
		}
	})
}

// The login's poll interval applies unless the site's configuration sets one.
func TestPollInterval(t *testing.T) {
	for name, test := range map[string]struct {
		login, site time.Duration
		want        int
	}{
		"default":          {0, 0, 24},
		"set by the login": {time.Minute, 0, 2},
		"set by the site":  {time.Minute, 10 * time.Second, 12},
	} {
		bubbleCase(t, name, func(t *testing.T) {
			m := cluster()
			m.PollEvery = test.login
			s := site(t, gat.SiteConfig{PollEvery: test.site}, gatmem.Backend{"": m}, "mem:")
			ids, err := s.Submit(t.Context(), gat.JobSpec{Argv: tool("sleep")})
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute-time.Second)
			defer cancel()
			for range s.Watch(ctx, ids...) {
			}
			if got := m.Calls(gat.OpStatus); got != test.want {
				t.Errorf("%d polls in two minutes, want %d", got, test.want)
			}
		})
	}
}

// The site's poll settings are passed to the backend.
func TestTargetPolls(t *testing.T) {
	t.Parallel()
	seen := make(chan gat.Target, 1)
	polls := &sharedPolls{}
	s, err := gat.NewSite(gat.SiteConfig{Name: "x", URLs: []*url.URL{parse(t, "seen:")}, Backends: []gat.Backend{targetRecorder{seen}}, PollEvery: time.Minute, Polls: polls})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	s.Login(t.Context())
	if got := <-seen; got.Polls != gat.Polls(polls) || got.PollEvery != time.Minute {
		t.Errorf("the target has %v, %v", got.Polls, got.PollEvery)
	}
}

type sharedPolls struct{ sync.Mutex }

func (*sharedPolls) Poll(ctx context.Context, key string, every time.Duration, ask func(context.Context) ([]byte, error)) ([]byte, time.Time, error) {
	answer, err := ask(ctx)
	return answer, time.Now(), err
}

type targetRecorder struct{ seen chan gat.Target }

func (targetRecorder) Schemes() []string    { return []string{"seen"} }
func (targetRecorder) Check(*url.URL) error { return nil }
func (b targetRecorder) Open(_ context.Context, t gat.Target) (gat.Login, error) {
	b.seen <- t
	return nil, &gat.Error{Class: gat.Denied, Err: errors.New("seen enough")}
}

// The release of a held job is the only backward state change that watchers see, unless a job is requeued.
func TestHeldAndReleased(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := gatmem.New()
		s := site(t, gat.SiteConfig{}, gatmem.Backend{"": m}, "mem:")
		m.Report("j", gat.Queued, gat.Held, gat.Held, gat.Queued, gat.Running, gat.Held, gat.Queued, gat.Done)
		want := []gat.State{gat.Queued, gat.Held, gat.Queued, gat.Running, gat.Done}
		if got := follow(t, s, "j"); !slices.Equal(got, want) {
			t.Errorf("states are %v, want %v", got, want)
		}
	})
}

func TestValidateFilesAndResources(t *testing.T) {
	t.Parallel()
	file := gat.JobFile{Name: "pilot", Mode: 0o700, Data: []byte("x")}
	for name, spec := range map[string]gat.JobSpec{
		"valid":                 {Argv: []string{"./pilot", "boot"}, Files: []gat.JobFile{file, {Name: "boot"}}},
		"bare program name":     {Argv: []string{"pilot"}, Files: []gat.JobFile{file}},
		"duplicate file":        {Argv: []string{"./pilot"}, Files: []gat.JobFile{file, file}},
		"file in parent":        {Argv: []string{"./pilot"}, Files: []gat.JobFile{{Name: "../x"}}},
		"hidden file":           {Argv: []string{"./pilot"}, Files: []gat.JobFile{{Name: ".x"}}},
		"files and Dir":         {Argv: []string{"./pilot"}, Files: []gat.JobFile{file}, Dir: "/x"},
		"setuid file":           {Argv: []string{"./pilot"}, Files: []gat.JobFile{{Name: "x", Mode: 0o4755}}},
		"nine files":            {Argv: []string{"./pilot"}, Files: make([]gat.JobFile, 9)},
		"oversized file":        {Argv: []string{"./pilot"}, Files: []gat.JobFile{{Name: "x", Data: make([]byte, gat.MaxJobFileSize+1)}}},
		"two nodes in an array": {Argv: []string{"/x"}, Resources: gat.Resources{Nodes: 2}},
		"bad shape":             {Argv: []string{"/x"}, Resources: gat.Resources{Shape: 7}},
		"negative memory":       {Argv: []string{"/x"}, Resources: gat.Resources{Memory: -1}},
		"newline in queue":      {Argv: []string{"/x"}, Resources: gat.Resources{Queue: "a\nb"}},
	} {
		err := spec.Validate()
		if (name == "valid") != (err == nil) {
			t.Errorf("%s: Validate returned %v", name, err)
		}
		if err != nil {
			golden.Check(t, name, err)
		}
	}
	for _, s := range []gat.Shape{gat.Array, gat.Single, gat.Multi} {
		if got, ok := gat.ParseShape(s.String()); !ok || got != s {
			t.Errorf("ParseShape(%q) = %v, %v", s, got, ok)
		}
	}
	if _, ok := gat.ParseShape("round"); ok {
		t.Error("ParseShape accepted an unknown shape")
	}
}
