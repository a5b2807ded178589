package gat_test

import (
	"context"
	"errors"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
)

// never is an Asker that blocks until ctx ends.
func never(ctx context.Context, _, _ string, _ bool) (string, error) {
	<-ctx.Done()
	return "", context.Cause(ctx)
}

func TestPromptTimeout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := gatmem.New()
		m.Password = "sesame"
		s := site(t, gat.SiteConfig{Ask: never}, gatmem.Backend{"": m}, "mem:")
		began := time.Now()
		err := s.Login(t.Context())
		if gat.ClassOf(err) != gat.Denied || !errors.Is(err, gat.ErrUnanswered) {
			t.Errorf("got %v (%v), want ErrUnanswered of class denied", err, gat.ClassOf(err))
		}
		if d := time.Since(began); d != gat.DefaultAskTimeout || m.Calls(gat.OpLogIn) != 1 {
			t.Errorf("gave up after %v and %d logins, want %v and one", d, m.Calls(gat.OpLogIn), gat.DefaultAskTimeout)
		}
	})
}

// While one site's prompt is unanswered, a second site's prompt waits with its timeout stopped. A site
// that needs no prompt logs in meanwhile.
func TestPromptsAreSerialized(t *testing.T) {
	bubble(t, func(t *testing.T) {
		turn := make(chan struct{}, 1)
		asking := 0
		most := 0
		ask := func(ctx context.Context, site, _ string, _ bool) (string, error) {
			asking++
			most = max(most, asking)
			defer func() { asking-- }()
			if site == "silent" {
				return never(ctx, site, "", true)
			}
			return "sesame", take(ctx, time.Minute)
		}
		login := func(name, password string) chan error {
			m := gatmem.New()
			m.Password = password
			s := site(t, gat.SiteConfig{Name: name, Ask: ask, Questions: turn}, gatmem.Backend{"": m}, "mem:")
			done := make(chan error, 1)
			go func() { done <- s.Login(t.Context()) }()
			synctest.Wait()
			return done
		}
		began := time.Now()
		silent := login("silent", "sesame")
		patient := login("patient", "sesame")
		free := login("free", "")
		if err := <-free; err != nil || time.Since(began) != 0 {
			t.Errorf("a site without a question: %v after %v", err, time.Since(began))
		}
		if err := <-silent; gat.ClassOf(err) != gat.Denied {
			t.Errorf("unanswered site: got %v, want class denied", err)
		}
		if err := <-patient; err != nil || time.Since(began) != gat.DefaultAskTimeout+time.Minute {
			t.Errorf("waiting site: %v after %v, want success after %v", err, time.Since(began), gat.DefaultAskTimeout+time.Minute)
		}
		if most != 1 {
			t.Errorf("%d prompts were shown at once, want 1", most)
		}
	})
}

// over returns a site that uses one backend.
func over(t *testing.T, b gat.Backend, cfg gat.SiteConfig) *gat.Site {
	t.Helper()
	cfg.Name = "das"
	cfg.URLs = []*url.URL{parse(t, "mem:")}
	cfg.Backends = []gat.Backend{b}
	s, err := gat.NewSite(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// cachingBackend is a backend that caches the answer to its prompt, as for the passphrase of a key.
type cachingBackend struct{ gatmem.Backend }

func (b cachingBackend) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	t.Prompted = nil
	return b.Backend.Open(ctx, t)
}

func TestCachedAnswerAllowsRelogin(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := gatmem.New()
		m.Password = "sesame"
		s := over(t, cachingBackend{gatmem.Backend{"": m}}, gat.SiteConfig{
			Ask: func(context.Context, string, string, bool) (string, error) { return "sesame", nil }})
		if err := s.Login(t.Context()); err != nil {
			t.Fatal(err)
		}
		m.Break(errors.New("cable cut"))
		synctest.Wait()
		if _, err := s.Status(t.Context(), "j"); err != nil {
			t.Errorf("a login that did not need the user is not renewed: %v", err)
		}
	})
}

// After an explicit login fails, a detached site still does not log in automatically.
func TestFailedLoginLeavesSiteDetached(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := gatmem.New()
		m.Password = "sesame"
		asked := 0
		s := site(t, gat.SiteConfig{Ask: func(context.Context, string, string, bool) (string, error) {
			asked++
			return "sesame", nil
		}}, gatmem.Backend{"": m}, "mem:")
		if err := s.Login(t.Context()); err != nil {
			t.Fatal(err)
		}
		m.Break(errors.New("cable cut"))
		synctest.Wait()
		m.Fault(gat.OpLogIn, gat.DefaultRetries+1, func(context.Context) error {
			return &gat.Error{Class: gat.Transient, Err: errors.New("no route to the host")}
		})
		if err := s.Login(t.Context()); gat.ClassOf(err) != gat.Transient || asked != 1 {
			t.Errorf("while the network is down: %v, prompted %d times", err, asked)
		}
		if _, err := s.Status(t.Context(), "j"); !errors.Is(err, gat.ErrDetached) || asked != 1 {
			t.Errorf("after the failed login: %v, prompted %d times; want detached", err, asked)
		}
		if err := s.Login(t.Context()); err != nil || asked != 2 {
			t.Errorf("after the network is back: %v, prompted %d times", err, asked)
		}
		if _, err := s.Status(t.Context(), "j"); err != nil || asked != 2 {
			t.Errorf("attached again: %v, asked %d times", err, asked)
		}
	})
}

// Other operations do not wait for an explicit login, and its prompt is cancelled with its caller's
// context.
func TestExplicitLoginBlocksOnlyItsCaller(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := gatmem.New()
		m.Password = "sesame"
		asked := 0
		withdrawn := 0
		s := site(t, gat.SiteConfig{Ask: func(ctx context.Context, site, _ string, _ bool) (string, error) {
			if asked++; asked > 1 {
				<-ctx.Done()
				withdrawn++
				return "", ctx.Err()
			}
			return "sesame", nil
		}}, gatmem.Backend{"": m}, "mem:")
		if err := s.Login(t.Context()); err != nil {
			t.Fatal(err)
		}
		m.Break(errors.New("cable cut"))
		synctest.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		over := make(chan error, 1)
		go func() { over <- s.Login(ctx) }()
		synctest.Wait()
		if _, err := s.Status(t.Context(), "j"); !errors.Is(err, gat.ErrDetached) || asked != 2 {
			t.Errorf("during the explicit login: %v, prompted %d times; want detached", err, asked)
		}
		cancel()
		synctest.Wait()
		if err := <-over; !errors.Is(err, context.Canceled) || withdrawn != 1 {
			t.Errorf("cancelled: %v, %d questions withdrawn", err, withdrawn)
		}
		if _, err := s.Status(t.Context(), "j"); !errors.Is(err, gat.ErrDetached) || asked != 2 {
			t.Errorf("afterwards: %v, asked %d times; want detached", err, asked)
		}
	})
}

// An inner site works again once its detached outer site has logged in.
func TestInnerSiteOfDetachedSite(t *testing.T) {
	bubble(t, func(t *testing.T) {
		head := gatmem.New()
		node := gatmem.New()
		head.Behind = map[string]*gatmem.Machine{"node1": node}
		head.Password = "sesame"
		t.Cleanup(node.Close)
		s := site(t, gat.SiteConfig{Ask: func(context.Context, string, string, bool) (string, error) { return "sesame", nil }},
			gatmem.Backend{"head": head}, "mem://head")
		in, err := s.Inner(t.Context(), "node1", nil)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { in.Close() })
		head.Break(errors.New("cable cut"))
		node.Break(errors.New("cable cut"))
		synctest.Wait()
		if _, err := in.Status(t.Context(), "j"); !errors.Is(err, gat.ErrDetached) {
			t.Errorf("behind a detached site: %v, want detached", err)
		}
		if !s.Detached() || in.Detached() {
			t.Errorf("Detached: outer site %v, want true; inner site %v, want false", s.Detached(), in.Detached())
		}
		if err := s.Login(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := in.Status(t.Context(), "j"); err != nil {
			t.Errorf("behind a site that is back: %v", err)
		}
	})
}

// If a server disconnects while other sites' prompts are open, the login prompts later over a new
// connection.
func TestServerDisconnectsBeforePrompt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		turn := make(chan struct{}, 1)
		asked := 0
		turn <- struct{}{} // another site is prompting
		s := over(t, graceTimeBackend{gatmem.Backend{"": gatmem.New()}}, gat.SiteConfig{Questions: turn, Ask: func(context.Context, string, string, bool) (string, error) {
			asked++
			return "123456", nil
		}})
		time.AfterFunc(5*time.Minute, func() { <-turn })
		if err := s.Login(t.Context()); err != nil || asked != 1 {
			t.Errorf("%v, asked %d times, want once", err, asked)
		}
	})
}

// graceTimeBackend waits two minutes for an answer, as OpenSSH's server does.
type graceTimeBackend struct{ gatmem.Backend }

func (b graceTimeBackend) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	t.Prompted(ctx)
	grace, cancel := context.WithTimeoutCause(ctx, 2*time.Minute, errors.New("the server hung up"))
	defer cancel()
	if _, err := t.Ask(grace, t.Site, "code", true); err != nil {
		return nil, err
	}
	return b.Backend.Open(ctx, t)
}

// A login that fails after the user has answered is not retried automatically.
func TestNoRetryAfterPrompt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		asked := 0
		b := failing{gatmem.Backend{"": gatmem.New()}}
		s := over(t, b, gat.SiteConfig{Ask: func(context.Context, string, string, bool) (string, error) {
			asked++
			return "123456", nil
		}})
		for range 3 {
			if _, err := s.Status(t.Context(), "j"); gat.ClassOf(err) != gat.Transient || asked != 1 {
				t.Errorf("%v, asked %d times, want once", err, asked)
			}
		}
		if err := s.Login(t.Context()); gat.ClassOf(err) != gat.Transient || asked != 2 {
			t.Errorf("an explicit login: %v, asked %d times, want twice", err, asked)
		}
	})
}

// failing is a backend that prompts for a code and then fails with a network error.
type failing struct{ gatmem.Backend }

func (b failing) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	t.Prompted(ctx)
	if _, err := t.Ask(ctx, t.Site, "code", true); err != nil {
		return nil, err
	}
	return nil, &gat.Error{Class: gat.Transient, Err: errors.New("no route to the host behind")}
}

// A login that needs the user has a longer timeout, to allow confirmation on a phone.
func TestConfirmation(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := gatmem.New()
		s := over(t, confirmed{gatmem.Backend{"": m}}, gat.SiteConfig{})
		if err := s.Login(t.Context()); err != nil || !s.Attended() {
			t.Errorf("confirmed after a minute: %v, attended %v", err, s.Attended())
		}
		other := over(t, gatmem.Backend{"": gatmem.New()}, gat.SiteConfig{})
		if err := other.Login(t.Context()); err != nil || other.Attended() {
			t.Errorf("login without a prompt: %v, attended %v", err, other.Attended())
		}
	})
}

// confirmed is a backend whose logins wait one minute for the user's confirmation.
type confirmed struct{ gatmem.Backend }

func (b confirmed) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	t.Prompted(ctx)
	if err := take(ctx, time.Minute); err != nil {
		return nil, err
	}
	return b.Backend.Open(ctx, t)
}
