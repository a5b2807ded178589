package cloud

import (
	"context"
	"errors"
	"net/netip"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/bootstrap"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	sealTimeout   = 5 * time.Second
	reachedLately = 15 * time.Second // if no instance has responded for longer, this machine may be offline
)

// An instance is a cloud instance that the launcher logs in to.
type instance struct {
	iaas.Resource
	s      *Renter
	order  *budget.Order
	login  *bootstrap.Login
	host   Host // set once Hosts.Equip has succeeded
	cancel context.CancelFunc
	wake   chan struct{}

	listedAt time.Time             // when the first login was attempted
	loginErr atomic.Pointer[error] // why the last attempt at the first login failed
	loggedIn atomic.Bool
	finish   atomic.Bool // the pilot must be asked to leave
}

// connect starts the goroutine that logs in to an instance and starts its hub and pilot.
func (renter *Renter) connect(ctx context.Context, in *budget.Instance) {
	id := in.ID
	fail := func(err error) {
		report := renter.plan.Failed
		if gat.ClassOf(err) == gat.Transient {
			report = renter.plan.Interrupted
		}
		renter.update(func(time.Time) { report(id, format.OneLine(err)) })
	}

	state := renter.orders[in.Order]
	if state == nil {
		fail(errors.New("its tags refer to a request that this run never sent"))
		return
	}

	login, err := renter.newLogin(in.Resource, state.boot)
	if err != nil {
		fail(err)
		return
	}

	x := &instance{Resource: in.Resource, s: renter, order: in.Order, login: login, listedAt: time.Now(), wake: make(chan struct{}, 1)}
	ctx, x.cancel = context.WithCancel(context.WithoutCancel(ctx))
	renter.instances[id] = x

	renter.wg.Go(func() {
		defer login.Gat.Close()
		if err := x.serve(ctx); err != nil && ctx.Err() == nil {
			fail(err)
		}
		<-ctx.Done() // keep the login open, because Renter.release uses it to read the traffic counters and power off
		if x.host != nil {
			x.host.Forget()
		}
	})
}

func (renter *Renter) newLogin(t iaas.Resource, boot bootstrap.Boot) (*bootstrap.Login, error) {
	cfg := renter.Gat
	cfg.Home = filepath.Join(keysDir(renter.Run, renter.config.Name), t.ID)
	cfg.Name = renter.config.Name + "/" + t.ID
	// Each instance has its own SSH server, and one that is still booting must not delay other logins.
	cfg.Logins = nil
	cfg.PollEvery = 30 * time.Second
	cfg.Grace = 1
	cfg.Dial = renter.dial
	return bootstrap.NewLogin(cfg, renter.addressOf(t), boot)
}

// release powers off the instances, which needs no cloud credentials, and records how many bytes each has
// sent.
func (renter *Renter) release(ctx context.Context, ids []string) {
	ctx, cancel := timing.WithTimeout(context.WithoutCancel(ctx), sealTimeout)
	defer cancel()

	var wg sync.WaitGroup
	for _, id := range ids {
		x := renter.instances[id]
		if x == nil {
			continue
		}
		delete(renter.instances, id)
		wg.Go(func() {
			defer x.cancel()
			if !x.loggedIn.Load() || x.broken() {
				return
			}
			if sent, err := x.login.Seal(ctx); err == nil {
				renter.sealed(x, sent)
			}
		})
	}
	wg.Wait()
}

func (i *instance) broken() bool {
	select {
	case <-i.login.Gat.Broken():
		return true
	default:
		return false
	}
}

// logIn logs in as soon as the instance has booted, and reports whether the instance is still wanted. It
// has no timeout of its own: the planner releases the instance after [budget.LoginTimeout].
func (i *instance) logIn(ctx context.Context) (wanted bool) {
	s := i.s
	for {
		err := i.login.Enter(ctx)
		if err == nil {
			break
		}
		s.locked(func(time.Time) { s.loginFailed = true })
		i.loginErr.Store(&err)
		// Do not retry too often: recent versions of sshd block addresses whose logins fail repeatedly.
		if !backoff.Sleep(ctx, min(time.Second/2+time.Since(i.listedAt)/5, 6*time.Second)) {
			return false
		}
	}
	i.loggedIn.Store(true)
	s.update(func(now time.Time) { wanted = s.plan.Ready(now, i.ID) })
	return wanted
}

// serve starts the instance's pilot, and the site's hub if the instance is chosen for it. Until ctx ends,
// it then notifies the pilot of a new hub or of a request to exit.
func (i *instance) serve(ctx context.Context) error {
	s := i.s
	if !i.logIn(ctx) {
		return nil
	}

	var host Host
	err := i.retryIfAdopted(ctx, func() (err error) {
		if host == nil { // otherwise only the check of the job's paths has failed, which the earlier launcher has made
			host, err = s.Hosts.Equip(ctx, i.ID, i.login.Gat)
		}
		return err
	})
	if err != nil {
		return err
	}
	i.host = host

	if trial := s.account.Trial; trial != nil {
		trial.probeFirewall(ctx, s.dial, s.addressOf(i.Resource), s.config.Cloud.Rules)
	}

	pilotHub := "" // hub address last sent to the pilot
	var lost time.Time
	for ok := true; ok; ok = awaitSignal(ctx, time.Second, i.wake) {
		var head, hub string
		var reached time.Time
		down := i.broken()
		s.locked(func(time.Time) {
			head = s.plan.Head()
			reached = s.reached
			if head == s.hub.instance {
				hub = s.hub.address
			}
			s.loginFailed = s.loginFailed || down
			if down && lost.IsZero() {
				s.plan.RequestListing()
			}
			if !down && head != i.ID {
				s.reached = time.Now()
			}
		})

		if !down {
			lost = time.Time{}
		} else if time.Since(reached) > reachedLately || lost.IsZero() { // no other instance responds either, so this machine may be offline: restart the timeout
			lost = time.Now()
		}

		switch {
		case down && head == i.ID && time.Since(lost) > s.config.Patience():
			return errors.New("the instance runs the hub and is unreachable, although other instances respond")
		case down:
			if i.login.Gat.Login(ctx) != nil {
				s.update(func(now time.Time) { s.plan.Unreachable(now, i.ID) })
				backoff.Sleep(ctx, 3*time.Second)
			}
		case head == i.ID && hub == "":
			if pilotHub != "" {
				s.note("instance %s takes over the hub", i.ID)
			}
			i.announceDeadline()
			err := i.retryIfAdopted(ctx, func() (err error) {
				hub, err = host.StartHub(i.Private.String())
				return err
			})
			if err != nil {
				return err
			}
			i.announce(hub)
		case hub != "" && pilotHub == "":
			if err := i.startPilot(ctx, hub); err != nil {
				return err
			}
			pilotHub = hub
		case hub != "" && pilotHub != hub:
			if i.login.WriteLine(ctx, bootstrap.HubsFile, hub) == nil {
				pilotHub = hub
			}
		case i.finish.Load():
			host.Spare()
			i.finish.Store(i.login.WriteLine(ctx, bootstrap.FinishFile, string(wire.ReasonNotNeeded)) != nil)
		}
	}
	return nil
}

// startPilot starts or adopts the instance's pilot. It returns an error if the instance must be terminated at once.
func (i *instance) startPilot(ctx context.Context, hub string) error {
	s := i.s
	life := max(s.remainingLifetime(i.order), time.Second)
	if !s.takenOver {
		return i.host.StartPilot(hub, life)
	}

	_ = i.login.WriteLine(ctx, bootstrap.HubsFile, hub) // a running pilot needs it only if the hub has moved
	if err := i.host.StartPilot(hub, life); err != nil && ctx.Err() == nil {
		s.update(func(time.Time) { s.plan.PilotFailed(i.ID, format.OneLine(err)) })
	}
	return nil
}

// announce makes the instance's hub the site's hub.
func (i *instance) announce(address string) {
	s := i.s
	h := hub{instance: i.ID, platform: "linux/" + i.order.Types[0].Arch, address: address}
	if port := s.Request.PublicPort; port != 0 {
		h.public = netip.AddrPortFrom(i.Public, port).String()
		s.note("instance %s runs the public hub at %s, until %s at the latest", i.ID, h.public, format.Deadline(time.Now().Add(s.remainingLifetime(i.order))))
	}
	s.update(func(time.Time) {
		if s.plan.Head() == i.ID {
			s.hub = h
			s.account.hubMissed = time.Time{}
		}
	})
}
