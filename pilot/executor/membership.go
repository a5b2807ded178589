package executor

import (
	"cmp"
	"context"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/membership"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/jel/server"
)

// maxProxyNames limits the number of worker names in no_proxy. That variable has no wildcard that matches
// them, and the size of a variable is limited.
const maxProxyNames = 1024

func newMembershipServer(a *agent.Agent) *server.Server {
	return server.New(func(job wire.JobID, q membership.Request) {
		a.Do(func(now mono.Instant, n *core.Node) { n.AskMembership(now, job, q) })
	})
}

// joinMembership gives the worker access to its job's membership service. Only jobs whose workers
// communicate with each other have that service.
func joinMembership(_ context.Context, w workerSettings, l *launch) (func(), error) {
	if w.peers == nil {
		return nil, nil
	}
	start := l.attempt.start
	tokenFile := l.x.Dir.Own("pool-" + l.spec.ID)
	member, err := l.x.membership.Add(start.Key, w.peers.table.Address(int(start.Key.Rank)), tokenFile)
	if err != nil {
		return nil, err
	}
	l.expose(tokenFile, readOnly)
	l.onExit(func(o *outcome) { member.Close(o.Exit) })
	undo := func() { member.Close(wire.Exit{}) } // has an effect only if the worker has not started

	url := "http://zorilla/"
	names := []string{"localhost", "127.0.0.1"}
	if l.network == nil {
		url, err = member.Listen(l.x.Agent.System().Listen)
	} else {
		err = l.network.Serve("zorilla", 80, member.Dial)
		names = append(names, "zorilla", "198.18.0.0/15")
		for rank := range min(start.Size, maxProxyNames) {
			names = append(names, roster.Name(rank))
		}
	}
	own := []string{"ZORILLA_POOL=" + url, "ZORILLA_POOL_TOKEN_FILE=" + tokenFile}
	l.spec.Env = mergeEnv(l.spec.Env, noProxy(l.spec.Env, names), own)
	return undo, err
}

// noProxy returns no_proxy and NO_PROXY from env with names appended. Programs differ in which spelling
// they prefer, so an unset variable starts with the value of the other.
func noProxy(env, names []string) []string {
	extend := func(list string) string {
		if list == "*" { // "*" matches all hosts only if it stands alone
			return list
		}
		return strings.TrimPrefix(list+","+strings.Join(names, ","), ",")
	}
	lower := valueOf(env, "no_proxy")
	upper := valueOf(env, "NO_PROXY")
	return []string{"no_proxy=" + extend(cmp.Or(lower, upper)), "NO_PROXY=" + extend(cmp.Or(upper, lower))}
}
