package executor

import (
	"cmp"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/agent/roster"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/membership"
	"github.com/zorilla-grid/zorilla/pilot/jel/server"
)

// maxProxyNames bounds the workers that no_proxy names: it has no wildcard for them, and a
// variable has a limit.
const maxProxyNames = 1024

func newMembershipServer(a *agent.Agent) *server.Server {
	return server.New(func(job wire.JobID, q membership.Request) {
		a.Do(func(now time.Duration, n *core.Node) { n.AskMembership(now, job, q) })
	})
}

// openMembership lets the worker use its job's pool, and returns the variables to add to env for that.
// Sweeps and single workers have no pool.
func (t *attempt) openMembership(id string, env []string) (added []string, err error) {
	if t.table == nil {
		return nil, nil
	}
	tokenFile := t.x.Dir.Own("pool-" + id)
	if t.membership, err = t.x.membership.Add(t.start.Key, t.table.Address(int(t.start.Key.Rank)), tokenFile); err != nil {
		return nil, err
	}
	url, names := "http://zorilla/", []string{"localhost", "127.0.0.1"}
	if t.net == nil {
		url, err = t.membership.Listen()
	} else {
		err = t.net.Serve("zorilla", 80, t.membership.Dial)
		names = append(names, "zorilla", "198.18.0.0/15")
		for rank := range min(t.start.Size, maxProxyNames) {
			names = append(names, roster.Name(rank))
		}
	}
	return append(noProxy(env, names), "ZORILLA_POOL="+url, "ZORILLA_POOL_TOKEN_FILE="+tokenFile), err
}

// noProxy returns both spellings of no_proxy with more names. Programs prefer the one or the other,
// so one that is unset begins with the other's value.
func noProxy(env, names []string) []string {
	extend := func(list string) string {
		if list == "*" { // means all only when it stands alone
			return list
		}
		return strings.TrimPrefix(list+","+strings.Join(names, ","), ",")
	}
	lower, upper := valueOf(env, "no_proxy"), valueOf(env, "NO_PROXY")
	return []string{"no_proxy=" + extend(cmp.Or(lower, upper)), "NO_PROXY=" + extend(cmp.Or(upper, lower))}
}
