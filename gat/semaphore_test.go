package gat_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
)

// slow is a backend whose logins take one second. It records the largest number of concurrent logins.
type slow struct {
	gatmem.Backend

	mu        sync.Mutex
	now, most int
}

func (b *slow) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	defer b.during(time.Second)()
	l, err := b.Backend.Open(ctx, t)
	if err != nil {
		return nil, err
	}
	return slowLogin{l, l.(gat.Inward), b}, nil
}

// during counts a login and waits for d. The caller calls the returned function when the login ends.
func (b *slow) during(d time.Duration) func() {
	b.mu.Lock()
	b.now++
	b.most = max(b.most, b.now)
	b.mu.Unlock()
	advance(d)
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.now--
	}
}

type slowLogin struct {
	gat.Login
	gat.Inward
	b *slow
}

func (l slowLogin) Inner(ctx context.Context, host string, dial gat.DialFunc) (gat.Login, error) {
	defer l.b.during(time.Second)()
	return l.Inward.Inner(ctx, host, dial)
}

// newSites returns n sites that use the backend b, each with its own machine.
func newSites(t *testing.T, b *slow, n int, change func(*gatmem.Machine), cfg gat.SiteConfig) []*gat.Site {
	t.Helper()
	b.Backend = make(gatmem.Backend)
	var sites []*gat.Site
	for i := range n {
		m := gatmem.New()
		if change != nil {
			change(m)
		}
		name := fmt.Sprintf("m%d", i)
		b.Backend[name] = m
		cfg.Name = name
		cfg.URLs = []*url.URL{parse(t, "mem://"+name)}
		cfg.Backends = []gat.Backend{b}
		s, err := gat.NewSite(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close(); m.Close() })
		sites = append(sites, s)
	}
	return sites
}

func TestSemaphoreLimitsLogins(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := new(slow)
		// The wait for the semaphore exceeds the login timeout, but does not count towards it.
		sites := newSites(t, b, 40, nil, gat.SiteConfig{Logins: gat.NewSemaphore(10), LoginTimeout: 2 * time.Second, Retries: -1})
		began := time.Now()
		var wg sync.WaitGroup
		for _, s := range sites {
			wg.Go(func() {
				if err := s.Login(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if took := time.Since(began); b.most != 10 || took != 4*time.Second {
			t.Errorf("at most %d at once in %v, want 10 in 4s", b.most, took)
		}
	})
}

// A login to an inner host holds no slot while it waits for the outer login, and then acquires its own.
func TestSemaphoreWithInnerLogins(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := new(slow)
		inner := gatmem.New()
		t.Cleanup(inner.Close)
		sites := newSites(t, b, 1, func(m *gatmem.Machine) {
			m.Behind = make(map[string]*gatmem.Machine)
			for i := range 50 {
				m.Behind[fmt.Sprintf("inner%d", i)] = inner
			}
		}, gat.SiteConfig{Logins: gat.NewSemaphore(1), LoginTimeout: 2 * time.Second})
		began := time.Now()
		var wg sync.WaitGroup
		for i := range 50 {
			wg.Go(func() {
				in, err := sites[0].Inner(t.Context(), fmt.Sprintf("inner%d", i), nil)
				if err != nil {
					t.Error(err)
					return
				}
				t.Cleanup(func() { in.Close() })
			})
		}
		wg.Wait()
		if took := time.Since(began); b.most != 1 || took != 51*time.Second {
			t.Errorf("at most %d at once in %v, want 1 in 51s", b.most, took)
		}
	})
}

func TestSemaphoreReleasedDuringPrompt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := new(slow)
		answers := make(chan string)
		ask := func(ctx context.Context, site, question string, secret bool) (string, error) { return <-answers, nil }
		sites := newSites(t, b, 2, nil, gat.SiteConfig{Logins: gat.NewSemaphore(1), Ask: ask})
		b.Backend["m0"].Password = "open sesame"
		asked := make(chan error, 1)
		go func() { asked <- sites[0].Login(t.Context()) }()
		synctest.Wait()
		advance(time.Minute) // longer than the login timeout
		if err := sites[1].Login(t.Context()); err != nil {
			t.Errorf("login during another site's prompt: %v", err)
		}
		answers <- "open sesame"
		if err := <-asked; err != nil {
			t.Error(err)
		}
		// Logins that share a semaphore still succeed one after another.
		for _, s := range newSites(t, b, 2, nil, gat.SiteConfig{Logins: gat.NewSemaphore(1)}) {
			if err := s.Login(t.Context()); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestSemaphoreReleasedAfterFailure(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := new(slow)
		logins := gat.NewSemaphore(1)
		sites := newSites(t, b, 3, func(m *gatmem.Machine) {
			m.Fault(gat.OpLogIn, -1, gatmem.Fail(gat.Denied, "no"))
		}, gat.SiteConfig{Logins: logins})
		for _, s := range sites {
			if err := s.Login(t.Context()); gat.ClassOf(err) != gat.Denied {
				t.Errorf("got %v, want a refusal", err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		leave, err := logins.Acquire(ctx)
		if err != nil {
			t.Fatalf("the failed logins did not release the semaphore: %v", err)
		}
		if _, err := logins.Acquire(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("second Acquire: got %v, want a timeout", err)
		}
		leave()
	})
}

// A paused login releases its slot, and acquires a slot again before it continues.
func TestSemaphoreReleasedDuringPause(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := &queueing{slow: new(slow), turn: make(chan struct{}, 3)}
		logins := gat.NewSemaphore(2)
		var sites []*gat.Site
		b.Backend = make(gatmem.Backend)
		for i := range 12 {
			m := gatmem.New()
			name := fmt.Sprintf("m%d", i)
			b.Backend[name] = m
			s, err := gat.NewSite(gat.SiteConfig{Name: name, URLs: []*url.URL{parse(t, "mem://"+name)}, Backends: []gat.Backend{b}, Logins: logins, LoginTimeout: 2 * time.Second, Retries: -1})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { s.Close(); m.Close() })
			sites = append(sites, s)
		}
		began := time.Now()
		var wg sync.WaitGroup
		for _, s := range sites {
			wg.Go(func() {
				if err := s.Login(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if took := time.Since(began); b.most != 2 || took != 6*time.Second {
			t.Errorf("at most %d at once in %v, want 2 in 6s", b.most, took)
		}
	})
}

// queueing is a backend that has its own limit on concurrent logins, and pauses while it waits.
type queueing struct {
	*slow
	turn chan struct{}
}

func (b *queueing) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	t.Pause(ctx, func() { b.turn <- struct{}{} })
	defer func() { <-b.turn }()
	return b.slow.Open(ctx, t)
}

// advance lets d pass on the fake clock of a synctest bubble.
func advance(d time.Duration) {
	time.Sleep(d) //nolint:forbidigo // no real time passes
}
