// Package all lists the backends, one explicit line each. Only package launcher and the
// main packages import it, so that nothing else depends on every backend's
// libraries.
package all

import (
	"os"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/arc"
	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/condor"
	"github.com/zorilla-grid/zorilla/backends/batch/oar"
	"github.com/zorilla-grid/zorilla/backends/batch/pbs"
	"github.com/zorilla-grid/zorilla/backends/batch/prun"
	"github.com/zorilla-grid/zorilla/backends/batch/sge"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/backends/ec2"
	"github.com/zorilla-grid/zorilla/backends/gram"
	"github.com/zorilla-grid/zorilla/backends/internal/sshconfig"
	"github.com/zorilla-grid/zorilla/backends/k8s"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/backends/openssh"
	"github.com/zorilla-grid/zorilla/backends/plugin"
	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/backends/unicore"
	"github.com/zorilla-grid/zorilla/gat"
)

// Role runs the helper role of this program if it was started as a backend's helper and not by a user, for
// example by ssh to prompt for a password. It returns the exit status and reports whether it ran such a
// role. A program that uses the [Registry] must call Role before anything else.
func Role() (status int, ran bool) { return openssh.Role() }

// Registry returns all backends, each serving its own URL schemes. The backends of one registry
// share the keys that the user unlocks, so a session should use only one. The ssh program may execute
// the calling program as its helper; see [Role].
func Registry() []gat.Backend {
	self, _ := os.Executable() // without a helper, ssh cannot ask the user
	return RegistryWith(self)
}

// RegistryWith is like [Registry], with the path of another program that calls [Role]. If that is
// empty, the openssh backend has no helper: it cannot ask the user, or log in through another host.
func RegistryWith(helper string) []gat.Backend {
	shared := ssh.NewShared()
	all := []gat.Backend{
		local.Backend{},
		ssh.Backend{Shared: shared},
		openssh.Backend{Self: helper, Handshakes: &shared.Handshakes},
		gram.New(), k8s.Backend{}, arc.New(), unicore.New(),
	}
	shells := slices.DeleteFunc(slices.Clone(all), func(b gat.Backend) bool { return !isShell(b) })
	for _, d := range []*batch.Dialect{slurm.Dialect(), sge.Dialect(), pbs.Dialect(), prun.Dialect(), oar.Dialect(), condor.Dialect()} {
		for _, shell := range shells {
			all = append(all, batch.New(d, shell))
		}
	}
	return append(all, ec2.Backend{})
}

// Program returns the backend for a scheme that is served by a user's plugin program (see package plugin),
// either alone or as the shell of one of the registry's batch schedulers.
func Program(registry []gat.Backend, scheme string) (gat.Backend, bool) {
	_, name, queue := strings.Cut(scheme, "+")
	if !queue {
		name = scheme
	}
	backend, ok := plugin.Find(name)
	if !ok || !queue {
		return backend, ok
	}
	if !isShell(backend) {
		return nil, false
	}
	for _, b := range registry {
		if over, ok := batch.Over(b, backend); ok && slices.Contains(over.Schemes(), scheme) {
			return over, true
		}
	}
	return nil, false
}

// isShell reports whether a batch scheduler's commands can be run over b.
func isShell(b gat.Backend) bool {
	k := gat.KindOf(b)
	return k.Queue == "" && !k.NoShell && !k.MakesHosts
}

// Hosts returns the names of hosts in the user's ssh configuration, without patterns.
func Hosts() []string {
	return slices.DeleteFunc(sshconfig.Names(""), func(name string) bool { return strings.ContainsAny(name, "*?!") })
}

// IsHost reports whether the user's ssh configuration has an entry for the named host.
func IsHost(name string) bool { return sshconfig.Named(sshconfig.Names(""), name) }

// Custom returns the backends for the batch scheduler that cfg describes, one for each shell in registry.
// See [batch.Custom] for its errors.
func Custom(registry []gat.Backend, cfg gat.CustomDialect) ([]gat.Backend, error) {
	d, err := batch.Custom(cfg)
	if err != nil {
		return nil, err
	}
	var backends []gat.Backend
	for _, b := range registry {
		if isShell(b) {
			backends = append(backends, batch.New(d, b))
		}
	}
	return backends, nil
}
