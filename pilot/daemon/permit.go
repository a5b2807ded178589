package daemon

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/transport/throttle"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// policyInterval is how often an agent reads the host's policy again.
const policyInterval = time.Minute

// A permit is the host administrator's policy for agents, together with the resources that this agent has
// reserved under it.
type permit struct {
	policy.Policy
	host       string
	lockPrefix string      // prefix of the lock names
	cores      int         // cores reserved for a pilot; 0 means no limit
	held       []*hostLock // locks held until the agent exits
}

// acquirePermit reads the host's policy and reserves the agent's share of the resources that it allows. It
// returns a [policy.Denial] if the policy forbids the agent, and another error if other pilots already use
// the whole allowance.
func acquirePermit(boot *boot.Record, path string) (*permit, error) {
	host := boot.Name
	if host == "" {
		host, _ = os.Hostname()
	}

	p, err := policy.Read(path)
	if d := policy.DenialOf(host, p, err); d != nil {
		return nil, d
	}

	m := &permit{Policy: p, host: host, lockPrefix: fmt.Sprintf("zorilla-%d%s-", os.Getuid(), path)}
	if boot.Role == wire.RoleHub {
		return m, nil
	}

	if d := policy.NoPilots(host, p); d != nil {
		return nil, d
	}
	if m.Pilots > 0 && m.acquire("pilot", m.Pilots, 1) == 0 {
		return nil, tooManyPilots{m.limitReached(fmt.Sprintf("max_pilots = %d", m.Pilots))}
	}

	if allowed := m.CPU / 1000; allowed > 0 {
		want := allowed
		if boot.Cores > 0 {
			want = min(want, boot.Cores)
		}
		m.cores = m.acquire("core", allowed, want)
		if m.cores == 0 {
			return nil, m.limitReached("max_cpu = " + policy.FormatCPU(m.CPU))
		}
		bindToCores(numbersOf(m.held[len(m.held)-m.cores:]))
	} else if boot.Guest != nil && boot.Cores > 0 {
		m.bindGuest(boot.Cores)
	}
	return m, nil
}

// tooManyPilots is the error of a pilot that exits with [policy.ExitTooManyPilots].
type tooManyPilots struct{ error }

// allowsPilots reports whether the policy lets any pilot run on the host.
func (p *permit) allowsPilots() bool { return policy.NoPilots(p.host, p.Policy) == nil }

// bindGuest pins a guest's pilot, and so all its workers, to a number of cores. It prefers those that the user's
// other guests do not have.
func (p *permit) bindGuest(cores int) {
	got := p.acquire("guest-core", runtime.NumCPU(), cores)
	numbers := numbersOf(p.held[len(p.held)-got:])
	for n := 0; len(numbers) < cores; n++ {
		if !slices.Contains(numbers, n) {
			numbers = append(numbers, n)
		}
	}
	bindToCores(numbers)
}

func numbersOf(locks []*hostLock) (numbers []int) {
	for _, l := range locks {
		numbers = append(numbers, l.number)
	}
	return numbers
}

// acquire acquires up to want locks of the given kind, and returns how many it acquired. allowed is the number
// of such locks that the host has per user.
func (p *permit) acquire(kind string, allowed, want int) (got int) {
	for i := range allowed {
		if got == want {
			break
		}
		if t := lockOnHost(p.lockPrefix+kind, i); t != nil {
			p.held = append(p.held, t)
			got++
		}
	}
	return got
}

// limitReached releases the permit and returns an error stating that other pilots have reached the policy limit
// named by setting.
func (p *permit) limitReached(setting string) error {
	p.release()
	return fmt.Errorf("your other pilots on %s have already reached the administrator's per-user limit, %s", p.host, setting)
}

// release frees the agent's reservations for other pilots of this user.
func (p *permit) release() {
	for _, t := range p.held {
		t.release()
	}
	p.held = nil
}

// limitOffer reduces the cores and slots in o to the cores that the pilot has reserved under the host's
// policy.
func (p *permit) limitOffer(o wire.Offer) wire.Offer {
	if p.cores > 0 {
		o.Cores = min(o.Cores, uint32(p.cores))
		o.Slots = min(o.Slots, o.Cores)
	}
	return o
}

// limits returns the agent's bandwidth limit and, for a hub, its CPU limit for bulk transfers. Each is the
// lower of the values in the host's policy and the startup configuration b.
func (p *permit) limits(b *boot.Record) throttle.Limits {
	l := throttle.Limits{Bandwidth: lowerLimit(p.Bandwidth, int64(b.HubBandwidth))}
	if b.Role == wire.RoleHub {
		l.CPU = lowerLimit(p.CPU, int(b.HubCPU))
		l.CPUTime = cpuTime
	}
	return l
}

// lowerLimit returns the lower of two limits, where 0 means no limit.
func lowerLimit[N int | int64 | time.Duration](a, b N) N {
	if a == 0 || (b != 0 && b < a) {
		return b
	}
	return a
}

// watchPolicy rereads the policy every minute until ctx ends, and drains the agent if the policy now
// denies agents. It ignores an unreadable policy, because the file may be being edited. At startup, in
// contrast, an unreadable policy is a denial.
func (d *daemon) watchPolicy(ctx context.Context, path string) {
	for backoff.Sleep(ctx, policyInterval) {
		p, err := policy.Read(path)
		if err == nil && p.Deny {
			denial := policy.DenialOf(d.permit.host, p, nil)
			d.log.Warn("the host's policy now denies agents, leaving", "reason", denial)
			d.drain(denial.Reason())
			return
		}
	}
}
