//go:build linux

package ssh_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	gossh "golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

// A login reaches a host whose address, key and jump host are only in the ssh configuration.
func TestFarmConfiguration(t *testing.T) {
	f := testbed.Shared(t)
	home := newHome(t)
	data, err := os.ReadFile(f.SSHConfig)
	if err != nil {
		t.Fatal(err)
	}
	configure(t, home, "%s", data)
	tg := target(t, "ssh://"+f.Inner1.Name, home)
	tg.Dial = f.Dial
	l := login(t, ssh.Backend{}, tg)
	if out, _, _ := gattest.Output(t, l, "hostname"); strings.TrimSpace(out) != f.Inner1.Name {
		t.Errorf("logged in to %q, want %s", out, f.Inner1.Name)
	}
	if got := how(t, l); !strings.Contains(got, f.Key) {
		t.Errorf("How() = %q, want the key %s", got, f.Key)
	}

	// The error names a jump host that accepts the login but refuses to forward.
	tg.URL.RawQuery = "jump=" + f.NoForward.Name
	wantIs(t, refused(t, ssh.Backend{}, tg, gat.Denied, f.NoForward.Addr, "AllowTcpForwarding"), gat.ErrForwarding)
}

// Host certificates, user certificates and a low MaxAuthTries work with a real OpenSSH server.
func TestFarmCertificates(t *testing.T) {
	testbed.Require(t)
	ca := newKey(t, "ed25519")
	authority := strings.TrimSpace(string(gossh.MarshalAuthorizedKey(ca.PublicKey())))
	sign := func(options string) string {
		return `ssh-keygen -y -f /etc/ssh/ssh_host_ed25519_key > /etc/ssh/ssh_host_ed25519_key.pub && ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ca && ssh-keygen -q -s /etc/ssh/ca -I host -h ` + options + ` /etc/ssh/ssh_host_ed25519_key.pub
echo '` + authority + `' > /etc/ssh/user_ca.pub`
	}
	const sshd = "HostCertificate /etc/ssh/ssh_host_ed25519_key-cert.pub\nTrustedUserCAKeys /etc/ssh/user_ca.pub\nAuthorizedKeysFile none\nMaxAuthTries 2\n"
	net := testbed.OddHosts(t,
		testbed.Oddity{Name: "good", SSHD: sshd, Setup: sign("-n good")},
		testbed.Oddity{Name: "other", SSHD: sshd, Setup: sign("-n another")},
		testbed.Oddity{Name: "stale", SSHD: sshd, Setup: sign("-n stale -V 20200101:20200201")},
	)
	home := newHome(t)
	raw := newRawKey(t, "ed25519")
	writeKey(t, home, "mine", raw, "")
	userCert(t, home, "mine-cert.pub", signerOf(t, raw).PublicKey(), ca, gossh.UserCert, net.Host("good").User)
	var config strings.Builder
	for _, name := range []string{"good", "other", "stale"} {
		host := net.Host(name)
		config.WriteString("Host " + name + "\n  HostName " + host.Addr + "\n  HostKeyAlias " + name + "\n  User " + host.User + "\n")
		public, err := host.Exec(t.Context(), "cat", "/etc/ssh/ca.pub")
		if err != nil {
			t.Fatal(err)
		}
		addLine(t, home, "@cert-authority "+name+" "+strings.TrimSpace(string(public)))
	}
	at := func(name string) gat.Target {
		tg := target(t, "ssh://"+name, home)
		tg.Dial = net.Dial
		return tg
	}
	configure(t, home, "%s  IdentityFile ~/.ssh/mine\n", config.String()+"Host *\n")
	if got := how(t, login(t, ssh.Backend{}, at("good"))); !strings.Contains(got, "~/.ssh/mine-cert.pub") {
		t.Errorf("How() = %q, want the certificate", got)
	}
	refused(t, ssh.Backend{}, at("other"), gat.Denied, ": another", "HostKeyAlias")
	refused(t, ssh.Backend{}, at("stale"), gat.Denied, "expired")

	// The server disconnects after two keys that it does not accept.
	for _, name := range []string{"a", "b", "c"} {
		writeKey(t, home, name, newRawKey(t, "ed25519"), "")
	}
	configure(t, home, "%s  IdentityFile ~/.ssh/a\n  IdentityFile ~/.ssh/b\n  IdentityFile ~/.ssh/c\n  IdentityFile ~/.ssh/mine\n", config.String()+"Host *\n")
	refused(t, ssh.Backend{}, at("good"), gat.Denied, "Too many authentication failures", "IdentitiesOnly", "?identity=")

	// First the host's authority is no longer trusted, and then it is both trusted and revoked.
	known := filepath.Join(home, ".ssh", "known_hosts")
	data, err := os.ReadFile(known)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(known, []byte(strings.ReplaceAll(string(data), "@cert-authority", "@revoked")), 0o600); err != nil {
		t.Fatal(err)
	}
	wantUnknownHost(t, refused(t, ssh.Backend{}, at("good"), gat.Denied))
	addLine(t, home, strings.SplitN(string(data), "\n", 2)[0])
	refused(t, ssh.Backend{}, at("good"), gat.Denied, "ssh-keygen", "known_hosts:1")
}
