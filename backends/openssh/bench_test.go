//go:build linux

package openssh_test

import (
	"io"
	"net/url"
	"os/exec"
	"strconv"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/openssh"
	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

const bulk = 256 << 20 // bytes

// compareClients runs a benchmark with both ssh backends, and with the system's ssh called directly: once with a
// connection for each command, and once through this package's master. Compare them in one run:
//
//	ZORILLA_TESTBED=install go test -run - -bench . ./backends/openssh
func compareClients(b *testing.B, do func(b *testing.B, l gat.Login), direct func(b *testing.B, cmd func(argv ...string) *exec.Cmd)) {
	f := testbed.Shared(b)
	dir := home(b, f)
	f.InstallKeys(b, dir)
	to := target(f.Bastion.Name, dir)
	shared := open(b, client(b, f), to)
	b.Run("openssh", func(b *testing.B) { do(b, shared) })
	b.Run("ssh", func(b *testing.B) {
		at := to
		at.URL = &url.URL{Scheme: "ssh", User: url.User(f.Bastion.User), Host: f.Bastion.Addr}
		at.Dial = f.Dial
		l, err := ssh.Backend{Agent: "none"}.Open(b.Context(), at)
		if err != nil {
			b.Fatal(err)
		}
		defer l.Close()
		do(b, l)
	})
	b.Run("direct", func(b *testing.B) {
		direct(b, func(argv ...string) *exec.Cmd {
			return f.Command(b.Context(), append([]string{"ssh", "-F", f.SSHConfig, f.Bastion.Name}, argv...)...)
		})
	})
	path, _ := openssh.Socket(shared)
	b.Run("direct through our master", func(b *testing.B) {
		direct(b, func(argv ...string) *exec.Cmd {
			return exec.CommandContext(b.Context(), "ssh", append([]string{"-F", "/dev/null", "-S", path, "x"}, argv...)...)
		})
	})
}

func BenchmarkTrue(b *testing.B) {
	compareClients(b, func(b *testing.B, l gat.Login) {
		for b.Loop() {
			if _, _, code := gattest.Output(b, l, "true"); code != 0 {
				b.Fatal(code)
			}
		}
	}, func(b *testing.B, cmd func(...string) *exec.Cmd) {
		for b.Loop() {
			if out, err := cmd("true").CombinedOutput(); err != nil {
				b.Fatalf("%v: %s", err, out)
			}
		}
	})
}

func BenchmarkCat(b *testing.B) {
	argv := []string{"head", "-c", strconv.Itoa(bulk), "/dev/zero"}
	compareClients(b, func(b *testing.B, l gat.Login) {
		b.SetBytes(bulk)
		for b.Loop() {
			p, err := l.(gat.Runner).Run(b.Context(), gat.Command{Argv: argv})
			if err != nil {
				b.Fatal(err)
			}
			n, err := io.Copy(io.Discard, p.Stdout())
			if code, werr := p.Wait(); n != bulk || err != nil || code != 0 || werr != nil {
				b.Fatal(n, err, code, werr)
			}
		}
	}, func(b *testing.B, cmd func(...string) *exec.Cmd) {
		b.SetBytes(bulk)
		for b.Loop() {
			c := cmd(argv...)
			out, err := c.StdoutPipe()
			if err != nil {
				b.Fatal(err)
			}
			if err := c.Start(); err != nil {
				b.Fatal(err)
			}
			n, err := io.Copy(io.Discard, out)
			if werr := c.Wait(); n != bulk || err != nil || werr != nil {
				b.Fatal(n, err, werr)
			}
		}
	})
}
