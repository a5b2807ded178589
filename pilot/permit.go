package pilot

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/transport/throttle"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// policyEvery is how often an agent reads the host's policy again.
const policyEvery = time.Minute

// A permit is the host's policy together with the resources that the agent has reserved under it.
type permit struct {
	policy.Policy
	host  string
	of    string      // prefix of the lock names
	cores int         // cores reserved for a pilot; 0 means no limit
	held  []*hostLock // locks held until the agent exits
}

// permission reads the host's policy and reserves the agent's share of the resources that it allows. It
// returns a [policy.Denial] if the policy forbids the agent, and another error if other pilots already use
// the whole allowance.
func permission(boot *boot.Record, path string) (*permit, error) {
	host := boot.Name
	if host == "" {
		host, _ = os.Hostname()
	}
	p, err := policy.Read(path)
	if d := policy.DenialOf(host, p, err); d != nil {
		return nil, d
	}
	m := &permit{Policy: p, host: host, of: fmt.Sprintf("zorilla-%d%s-", os.Getuid(), path)}
	if boot.Role == wire.RoleHub {
		return m, nil
	}
	if d := policy.NoPilots(host, p); d != nil {
		return nil, d
	}
	if m.Pilots > 0 && m.take("pilot", m.Pilots, 1) == 0 {
		return nil, m.taken(fmt.Sprintf("max_pilots = %d", m.Pilots))
	}
	if most := m.CPU / 1000; most > 0 {
		want := most
		if boot.Cores > 0 {
			want = min(want, boot.Cores)
		}
		m.cores = m.take("core", most, want)
		if m.cores == 0 {
			return nil, m.taken("max_cpu = " + policy.FormatCPU(m.CPU))
		}
		bindToCores(m.held[len(m.held)-m.cores:])
	}
	return m, nil
}

// take acquires up to want locks of the given kind, and returns how many it acquired. The host has most
// such locks per user.
func (m *permit) take(kind string, most, want int) (got int) {
	for i := range most {
		if got == want {
			break
		}
		if t := lockOnHost(m.of+kind, i); t != nil {
			m.held = append(m.held, t)
			got++
		}
	}
	return got
}

// taken releases the permit and returns an error stating that other pilots have reached the policy limit
// named by what.
func (m *permit) taken(what string) error {
	m.release()
	return fmt.Errorf("your other pilots on %s have already reached the administrator's per-user limit, %s", m.host, what)
}

// release frees the agent's reservations for other pilots of this user.
func (m *permit) release() {
	for _, t := range m.held {
		t.release()
	}
	m.held = nil
}

// fit reduces an offer to the cores that the permit has reserved.
func (m *permit) fit(o wire.Offer) wire.Offer {
	if m.cores > 0 {
		o.Cores = min(o.Cores, uint32(m.cores))
		o.Slots = min(o.Slots, o.Cores)
	}
	return o
}

// limits returns the agent's bandwidth limit and, for a hub, its CPU limit for bulk transfers. Each is the
// lower of the values in the policy and the boot record.
func (m *permit) limits(b *boot.Record) throttle.Limits {
	l := throttle.Limits{Bandwidth: lesser(m.Bandwidth, int64(b.HubBandwidth))}
	if b.Role == wire.RoleHub {
		l.CPU, l.CPUTime = lesser(m.CPU, int(b.HubCPU)), cpuTime
	}
	return l
}

// lesser returns the lower of two limits, where 0 means no limit.
func lesser[N int | int64 | time.Duration](a, b N) N {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// stayPermitted rereads the policy every minute until ctx ends, and drains the agent if the policy now
// denies agents. It ignores an unreadable policy, because the file may be being edited. At startup, in
// contrast, an unreadable policy is a denial.
func (d *daemon) stayPermitted(ctx context.Context, path string) {
	for backoff.Sleep(ctx, policyEvery) {
		p, err := policy.Read(path)
		if err == nil && p.Deny {
			denial := policy.DenialOf(d.permit.host, p, nil)
			d.log.Warn("the host's policy now denies agents, leaving", "reason", denial)
			d.drain(denial.Reason())
			return
		}
	}
}
