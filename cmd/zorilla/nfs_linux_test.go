package main

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

// TestNFS runs the scripts in testdata/nfs against Debian 11 with a real NFS server, and checks that each leaves nothing
// there. The site v4 has bash and its scratch directory on NFS 4.2. The site v3 has tcsh and NFS 3. The scripts have
// this additional command:
//
//	root LINE   runs a shell command as root on the host
func TestNFS(t *testing.T) {
	long.Require(t)
	host := testbed.NFS(t)
	const site = "[site.%s]\nurl = 'ssh://%s@" + testbed.NFSAddr + "'\nscratch = '%s'\nuse = 'all'\ncores = 2\nslots = 2\n"
	sites := fmt.Sprintf(site, "v4", "alice", "/nfs4") + fmt.Sprintf(site, "v3", "carol", "/nfs3")

	p := params(t, filepath.Join("testdata", "nfs"))
	p.Cmds["root"] = func(ts *testscript.TestScript, _ bool, args []string) {
		_, err := host.Exec(remoteContext(ts), args[0])
		ts.Check(err)
	}
	setup := p.Setup
	p.Setup = func(env *testscript.Env) error {
		env.Defer(func() { host.NoLeftovers(env.T().(testing.TB)) })
		return setup(env)
	}
	runIn(t, host.Net, p, sites, nil)
}
