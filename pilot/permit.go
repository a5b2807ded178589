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

// permit is what an agent may do on its host.
type permit struct {
	policy.Policy
	host  string
	of    string      // begins the names of its locks
	cores int         // of a pilot; 0: no bound
	held  []*hostLock // while it lives
}

// permission reads a host's policy and reserves what the agent needs of what the policy
// allows. The error is a [policy.Denial], or says that other pilots use all of it.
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

// take takes up to want of the locks of a kind, of which this host has most for each
// user, and returns how many it got.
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

// taken returns the error that other pilots use all that the policy allows.
func (m *permit) taken(what string) error {
	m.release()
	return fmt.Errorf("the administrator of %s allows the pilots of one user no more than %s, which is in use", m.host, what)
}

// release frees what the agent had reserved, for other pilots of this user.
func (m *permit) release() {
	for _, t := range m.held {
		t.release()
	}
	m.held = nil
}

// fit reduces what a pilot offers to what it may use.
func (m *permit) fit(o wire.Offer) wire.Offer {
	if m.cores > 0 {
		o.Cores = min(o.Cores, uint32(m.cores))
		o.Slots = min(o.Slots, o.Cores)
	}
	return o
}

// limits returns how much bulk data an agent may move: by the policy and, for a hub, by
// its boot record.
func (m *permit) limits(b *boot.Record) throttle.Limits {
	l := throttle.Limits{Bandwidth: lesser(m.Bandwidth, int64(b.HubBandwidth))}
	if b.Role == wire.RoleHub {
		l.CPU, l.CPUTime = lesser(m.CPU, int(b.HubCPU)), cpuTime
	}
	return l
}

// lesser is the lesser of two bounds, where 0 is none.
func lesser[N int | int64 | time.Duration](a, b N) N {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// stayPermitted reads the policy again each minute until ctx ends, and has the agent leave
// when it denies agents. It ignores a policy that cannot be read: somebody may be
// writing it. (An agent that starts takes that for a denial.)
func (d *daemon) stayPermitted(ctx context.Context, path string) {
	for backoff.Sleep(ctx, policyEvery) {
		p, err := policy.Read(path)
		if err == nil && p.Deny {
			denial := policy.DenialOf(d.permit.host, p, nil)
			d.log.Warn("not wanted any more", "reason", denial)
			d.drain(denial.Reason())
			return
		}
	}
}
