package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

// TestBareHost runs the scripts that need only small packages and the tools of a fresh machine.
func TestBareHost(t *testing.T) { atBareHost(t, "bare") }

// atBareHost runs the scripts in testdata/dir, with the additional variables in env. Each script gets its own
// SSH host without internet, Java, R, Python, Node.js or conda tools, and fails if it leaves anything there.
// The host is the site "bare", and the only site in the default sites file. Zorilla itself can reach the
// package registries. The scripts have this additional command:
//
//	bare LINE   runs a shell command as the user on the host
//
// A test for a tool that a fresh machine lacks passes the tool's directory, and its script adds $PIXI/bin to
// the PATH:
//
//	long.Require(t)
//	atBareHost(t, "environments/pixi", "PIXI="+testbed.Conda(t, "pixi", "pixi"))
func atBareHost(t *testing.T, dir string, env ...string) {
	testbed.Require(t)
	t.Parallel()
	pilot, err := buildPilot()
	if err != nil {
		t.Fatal(err)
	}
	p := params(t, filepath.Join("testdata", dir))
	p.Cmds["bare"] = func(ts *testscript.TestScript, neg bool, args []string) {
		if neg || len(args) != 1 {
			ts.Fatalf("usage: bare LINE")
		}
		host := ts.Value(bareHostKey{}).(*testbed.Host)
		out, err := host.ExecAs(remoteContext(ts), host.User, "sh", "-c", args[0])
		ts.Stdout().Write(out)
		ts.Check(err)
	}
	setup := p.Setup
	p.Setup = func(e *testscript.Env) error {
		if err := setup(e); err != nil {
			return err
		}
		e.Vars = slices.Concat(e.Vars, registrySettings(), env)
		e.Setenv("ZORILLA_PILOT", pilot.Path)
		return startBareHost(e)
	}
	testscript.Run(t, p)
}

// bareHostKey is the key of a script's host in [testscript.Env.Values].
type bareHostKey struct{}

// startBareHost starts the host of one script, and writes the script's SSH configuration and sites file.
func startBareHost(e *testscript.Env) error {
	t := e.T().(testing.TB)
	net := testbed.BareHosts(t, "bare")
	e.Values[bareHostKey{}] = net.Host("bare")
	e.Defer(func() { net.NoLeftovers(t) })
	return addSites(e, net.Net, "bare")
}

// addSites writes a script's SSH configuration, and a sites file with the named hosts.
func addSites(e *testscript.Env, net *testbed.Net, names ...string) error {
	t := e.T().(testing.TB)
	e.Defer(func() { killLeftovers(e.WorkDir) })
	net.InstallKeys(t, e.WorkDir)

	var config, sites []byte
	for _, name := range names {
		host := net.Host(name)
		config = fmt.Appendf(config, "Host %s\nHostName 127.0.0.1\nPort %d\nHostKeyAlias %[1]s\nUser %[3]s\n", name, net.ForwardSSH(t, host), host.User)
		sites = fmt.Appendf(sites, "[site.%s]\nurl = 'ssh://%[1]s'\nuse = 'all'\n", name)
	}

	path := filepath.Join(e.Getenv("XDG_CONFIG_HOME"), "zorilla", "sites.toml")
	return errors.Join(
		os.WriteFile(filepath.Join(e.WorkDir, ".ssh", "config"), config, 0o600),
		os.MkdirAll(filepath.Dir(path), 0o700),
		os.WriteFile(path, sites, 0o600),
	)
}

// registrySettings returns the variables of the test's environment that tools need to reach their registries.
func registrySettings() []string {
	return slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(strings.ToUpper(variable), "=")
		isPartOfName := func(part string) bool { return strings.Contains(name, part) }
		return !slices.ContainsFunc([]string{"SSL_", "_CA_", "_PROXY", "PIP_", "NPM_CONFIG_"}, isPartOfName)
	})
}
