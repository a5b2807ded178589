//go:build linux

package ssh_test

import (
	"context"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

// TestRealSecondFactor logs in to OpenSSH servers that prompt for a code through PAM.
func TestRealSecondFactor(t *testing.T) {
	t.Parallel()
	net := testbed.OddHosts(t, testbed.Factor{Code: "123456"}.Oddity("both"),
		testbed.Factor{Code: "123456", Keyless: true}.Oddity("code"),
		testbed.Factor{Code: "123456", Expired: true}.Oddity("expired"))
	keyed := testbed.Factor{Expired: true}.Oddity("keyonly")
	keyed.SSHD = "UsePAM yes\nAuthenticationMethods publickey\n"
	late := testbed.OddHosts(t, keyed)
	enter := func(name string, answers ...string) (gat.Target, *user) {
		u := &user{answers: answers}
		tg := net.Target(t, "ssh", net.Host(name))
		tg.Site = "test"
		tg.Ask = u.ask
		tg.Prompted = func(context.Context) { u.prompted++ }
		return tg, u
	}
	count := func(name string, logins, codes int) {
		t.Helper()
		h := net.Host(name)
		l, err := h.LoginCount(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		c, err := h.CodeCount(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if l != logins || c != codes {
			t.Errorf("%s: %d logins and %d codes at the server, want %d and %d", name, l, c, logins, codes)
		}
	}
	t.Run("a key and a code", func(t *testing.T) {
		tg, u := enter("both", "123456")
		l := login(t, ssh.Backend{}, tg)
		for range 3 {
			if out, errs, _ := gattest.Output(t, l, "uname", "-n"); out != "both\n" {
				t.Errorf("out %q, err %q", out, errs)
			}
		}
		if len(u.asked) != 1 || u.prompted == 0 || !strings.HasPrefix(u.asked[0], "secret: (alice@") {
			t.Errorf("got the prompts %q and %d calls of Target.Prompted, want one secret prompt and a call", u.asked, u.prompted)
		}
		count("both", 1, 1)
	})
	t.Run("a code, wrong once", func(t *testing.T) {
		tg, u := enter("code", "0", "123456")
		gattest.Output(t, login(t, ssh.Backend{}, tg), "true") // after a command has run, the login is in the server's log
		if len(u.asked) != 2 || u.asked[1] == u.asked[0] {
			t.Errorf("got the prompts %q, want two that differ", u.asked)
		}
		count("code", 1, 2)
	})
	t.Run("always wrong", func(t *testing.T) {
		tg, u := enter("both", "0")
		t.Log(refused(t, ssh.Backend{}, tg, gat.Denied, " 6 "))
		if len(u.asked) != 6 {
			t.Errorf("got the prompts %q, want 6", u.asked)
		}
		count("both", 1, 7)
	})
	t.Run("expired password with key authentication", func(t *testing.T) {
		l := login(t, ssh.Backend{}, late.Target(t, "ssh", late.Host("keyonly")))
		_, err := l.(gat.Runner).Run(t.Context(), gat.Command{Argv: []string{"true"}})
		if gat.ClassOf(err) != gat.Denied {
			t.Errorf("got %v (%v)", err, gat.ClassOf(err))
		}
		t.Log(err)
	})
	t.Run("expired", func(t *testing.T) {
		tg, u := enter("expired", "123456", "never this")
		t.Log(refused(t, ssh.Backend{}, tg, gat.Denied, shell.HintExpired))
		if len(u.asked) != 1 {
			t.Errorf("got the prompts %q, want only the one for the code", u.asked)
		}
		count("expired", 0, 1)
	})
}
