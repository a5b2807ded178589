//go:build unix

package ssh_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	gossh "golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

func publicText(keys ...gossh.Signer) (text string) {
	for _, k := range keys {
		text += string(gossh.MarshalAuthorizedKey(k.PublicKey()))
	}
	return text
}

func writeFile(t *testing.T, name, text string) string {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// newKRL returns the path of a key revocation list. See KEY REVOCATION LISTS in ssh-keygen(1) for spec.
func newKRL(t *testing.T, ca gossh.Signer, spec string) string {
	t.Helper()
	if _, err := exec.LookPath("ssh-keygen"); err != nil {
		t.Skip("ssh-keygen is not installed")
	}

	dir := t.TempDir()
	list := filepath.Join(dir, "krl")
	out, err := exec.Command("ssh-keygen", "-k", "-f", list, "-s", writeFile(t, dir+"/ca.pub", publicText(ca)), writeFile(t, dir+"/spec", spec)).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return list
}

// With each setting that restricts trust, the backend logs in exactly if the installed ssh does.
func TestRestrictionsMatchOpenSSH(t *testing.T) {
	t.Parallel()
	program, err := exec.LookPath("ssh")
	if err != nil {
		t.Skip("ssh is not installed")
	}

	ca := newKey(t, "ed25519")
	key := newKey(t, "ed25519")
	other := newKey(t, "ed25519")
	rawRSA := newRawKey(t, "rsa")
	rs := signerOf(t, rawRSA)
	cert := hostCert(t, other, ca, func(c *gossh.Certificate) { c.Serial = 7 })
	expired := hostCert(t, key, ca, func(c *gossh.Certificate) { c.ValidBefore = 1 })
	revoked := func(text string) string { return "RevokedHostKeys " + writeFile(t, t.TempDir()+"/keys", text) }
	prints := func(text string) string {
		return "KnownHostsCommand /bin/cat " + writeFile(t, t.TempDir()+"/keys", text)
	}

	const noFile = "UserKnownHostsFile /dev/null\n"
	const certificates = "HostKeyAlgorithms ssh-ed25519-cert-v01@openssh.com"
	for name, c := range map[string]struct {
		setting string
		hostKey gossh.Signer // nil means key
		logsIn  bool
	}{
		"no setting":             {"", nil, true},
		"revoked key":            {revoked("# old keys\n\n" + publicText(other, key)), nil, false},
		"other revoked key":      {revoked("# old keys\n\n" + publicText(other)), nil, true},
		"no revoked key":         {revoked(""), nil, true},
		"invalid line":           {revoked("h " + publicText(other)), nil, false},
		"missing file":           {"RevokedHostKeys " + t.TempDir() + "/missing", nil, false},
		"certificate":            {revoked(publicText(key)), cert, true},
		"revoked authority":      {revoked(publicText(ca)), cert, false},
		"revoked certified key":  {revoked(publicText(other)), cert, false},
		"revoked certificate":    {revoked(publicText(expired)), nil, false},
		"key in a list":          {"RevokedHostKeys " + newKRL(t, ca, "sha256: "+publicText(key)), nil, false},
		"serial in a list":       {"RevokedHostKeys " + newKRL(t, ca, "serial: 5-9\n"), cert, false},
		"other serial in a list": {"RevokedHostKeys " + newKRL(t, ca, "serial: 8\n"), cert, true},
		"damaged list":           {revoked("SSHKRL\n\x00\x00"), nil, false},
		"silent command":         {prints(""), nil, true},
		"command has the key":    {noFile + prints("h "+publicText(key)), nil, true},
		"command has authority":  {noFile + prints("@cert-authority h "+publicText(ca)), cert, true},
		"command has other host": {noFile + prints("g "+publicText(key)), nil, false},
		"command has other key":  {"StrictHostKeyChecking accept-new\n" + noFile + prints("h "+publicText(other)), nil, false},
		"command revokes key":    {prints("@revoked * " + publicText(key)), nil, false},
		"command revokes signer": {prints("@revoked * " + publicText(ca)), cert, false},
		"command fails":          {"KnownHostsCommand /bin/cat /no/such/file", nil, false},
		"other key in capitals":  {"StrictHostKeyChecking accept-new\nUserKnownHostsFile " + writeFile(t, t.TempDir()+"/known", "H "+publicText(other)), nil, false},
		"long RSA host key":      {"RequiredRSASize 2048", rs, true},
		"short RSA host key":     {"RequiredRSASize 3072\nIdentityFile DIR/ed", rs, false},
		"short RSA user key":     {"RequiredRSASize 3072", nil, false},
		"host key type":          {"HostKeyAlgorithms -ssh-ed25519", nil, false},
		"certificate required":   {certificates, nil, false},
		"certificate given":      {certificates, cert, true},
		"authority's algorithm":  {"CASignatureAlgorithms rsa-sha2-512", cert, false},
		"common cipher":          {"Ciphers aes256-ctr", nil, true},
		"other cipher":           {"Ciphers aes128-ctr", nil, false},
		"other MAC":              {"Ciphers aes256-ctr\nMACs hmac-sha2-512", nil, false},
		"unsupported MAC":        {"Ciphers aes256-ctr\nMACs umac-128@openssh.com", nil, false},
		"MAC is not needed":      {"Ciphers aes256-gcm@openssh.com\nMACs umac-128@openssh.com", nil, true},
		"other key exchange":     {"KexAlgorithms ecdh-sha2-nistp256", nil, false},
		"unsupported exchange":   {"KexAlgorithms diffie-hellman-group18-sha512", nil, false},
		"user key type":          {"PubkeyAcceptedKeyTypes ssh-ed25519", nil, false},
		"common signature":       {"PubkeyAcceptedKeyTypes rsa-sha2-256", nil, true},
		"other signature":        {"PubkeyAcceptedKeyTypes rsa-sha2-512", nil, false},
		"other method":           {"PreferredAuthentications password", nil, false},
		"no file of the user":    {"StrictHostKeyChecking accept-new\nUserKnownHostsFile none", nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := &server{name: "h", hostKeys: []gossh.Signer{key}}
			if c.hostKey != nil {
				s.hostKeys[0] = c.hostKey
			}
			s.auth = func(config *gossh.ServerConfig) {
				config.KeyExchanges = []string{gossh.KeyExchangeCurve25519}
				config.Ciphers = []string{gossh.CipherAES256GCM, gossh.CipherAES256CTR}
				config.MACs = []string{gossh.HMACSHA256}
				config.PublicKeyAuthAlgorithms = []string{gossh.KeyAlgoRSASHA256, gossh.KeyAlgoED25519}
			}
			host, port, _ := net.SplitHostPort(s.listen(t))

			home := newHome(t)
			dir := filepath.Join(home, ".ssh")
			writeKey(t, home, "rsa", rawRSA, "")
			writeKey(t, home, "ed", newRawKey(t, "ed25519"), "")
			addLine(t, home, "h "+publicText(key)+"h "+publicText(rs)+"@cert-authority h "+publicText(ca))
			config := c.setting + fmt.Sprintf("\nHostName %s\nPort %s\nHostKeyAlias h\nStrictHostKeyChecking yes\n", host, port) +
				"UserKnownHostsFile DIR/known_hosts\nGlobalKnownHostsFile /dev/null\nIdentityFile DIR/rsa\nIdentityAgent none\n"
			configure(t, home, "%s", strings.ReplaceAll(config, "DIR", dir))

			out, err := exec.CommandContext(t.Context(), program, "-F", dir+"/config", "-o", "BatchMode=yes", "-T", "me@h", "true").CombinedOutput()
			if bytes.Contains(out, []byte("Bad configuration option")) {
				t.Skipf("the installed ssh is too old: %s", out)
			}
			if (err == nil) != c.logsIn {
				t.Errorf("ssh: got the error %v, want a login: %v\n%s", err, c.logsIn, out)
			}

			tg := target(t, "ssh://me@h", home)
			tg.Dial = nil
			l, err := ssh.Backend{}.Open(t.Context(), tg)
			if err == nil {
				l.Close()
			}
			if (err == nil) != c.logsIn || gat.ClassOf(err) == gat.Transient {
				t.Errorf("got the error %v, want a login: %v", err, c.logsIn)
			}
		})
	}
}

// OpenSSH 9.2 still falls back to the key in the certificate. See hostkey_accepted_by_hostkeyalgs in later versions.
func TestRequiredCertificateMustBeValid(t *testing.T) {
	t.Parallel()
	s, tg := setup(t, "h")
	ca := newKey(t, "ed25519")
	addLine(t, tg.Home, "@cert-authority h "+publicText(ca))
	s.hostKeys[0] = hostCert(t, s.hostKeys[0], ca, func(c *gossh.Certificate) { c.ValidBefore = 1 })
	login(t, ssh.Backend{}, tg)

	configure(t, tg.Home, "HostKeyAlgorithms ssh-ed25519-cert-v01@openssh.com\n")
	refused(t, ssh.Backend{}, tg, gat.Denied, "HostKeyAlgorithms")
}

func TestUnsupportedRestrictionsFailTheLogin(t *testing.T) {
	t.Parallel()
	for _, setting := range []string{"BindAddress 192.0.2.1", "BindInterface vpn0", "PubkeyAuthentication host-bound"} {
		s, tg := setup(t, "h")
		configure(t, tg.Home, "%s\n", setting)
		backend := ssh.Backend{}
		backend.Config.Program = "none" // an older ssh does not know all of them
		refused(t, backend, tg, gat.Permanent, strings.Fields(setting)[0], "openssh://")
		if n := s.state().conns; n > 0 {
			t.Errorf("%s: %d connections were made", setting, n)
		}
	}
}

func TestRevokedKeyOfJumpHost(t *testing.T) {
	t.Parallel()
	s, tg := setup(t, "h")
	gate := &server{name: "gate", hostKeys: []gossh.Signer{newKey(t, "ed25519")}, routes: map[string]*server{"h:22": s}}
	addKnownHosts(t, tg.Home, gate)
	file := writeFile(t, tg.Home+"/revoked", "")
	configure(t, tg.Home, "RevokedHostKeys %s\nHost h\n  ProxyJump %%r@gate\n", file)

	tg = target(t, "ssh://ann@h", tg.Home, gate)
	login(t, ssh.Backend{}, tg)
	if user := gate.state().user; user != "ann" {
		t.Errorf("logged in to the jump host as %q, want ann", user)
	}

	writeFile(t, file, publicText(gate.hostKeys...))
	refused(t, ssh.Backend{}, tg, gat.Denied, "gate:22", file)
}

// A countingKey is a host key that counts the key exchanges.
type countingKey struct {
	gossh.Signer
	signatures *atomic.Int32
}

func (k countingKey) Sign(random io.Reader, data []byte) (*gossh.Signature, error) {
	k.signatures.Add(1)
	return k.Signer.Sign(random, data)
}

// The session keys are renewed after the context of the login has ended.
func TestRekeyLimit(t *testing.T) {
	t.Parallel()
	s, tg := setup(t, "h")
	key := countingKey{s.hostKeys[0], new(atomic.Int32)}
	s.hostKeys[0] = key
	configure(t, tg.Home, "RekeyLimit 16K\nRevokedHostKeys %s\n", newKRL(t, newKey(t, "ed25519"), "serial: 1\n"))

	ctx, cancel := context.WithCancel(t.Context())
	l, err := ssh.Backend{Agent: "none"}.Open(ctx, tg)
	cancel()
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	for range 3 {
		if out, _, _ := gattest.Output(t, l, "head", "-c", "100000", "/dev/zero"); len(out) != 100000 {
			t.Fatalf("got %d bytes, want 100000", len(out))
		}
	}
	if n := key.signatures.Load(); n < 2 {
		t.Errorf("got %d key exchanges, want several", n)
	}
}

// The rules are those of check_host_key in OpenSSH's sshconnect.c. The server's address is that of a [memConn].
func TestCheckHostIP(t *testing.T) {
	t.Parallel()
	s, tg := setup(t, "h")
	configure(t, tg.Home, "CheckHostIP yes\n")
	login(t, ssh.Backend{}, tg)

	addLine(t, tg.Home, knownhosts.Line([]string{"192.0.2.2"}, newKey(t, "ed25519").PublicKey()))
	refused(t, ssh.Backend{}, tg, gat.Denied, "192.0.2.2", "known_hosts:2")
	for _, config := range []string{"CheckHostIP no\n", "CheckHostIP yes\nStrictHostKeyChecking no\n"} {
		configure(t, tg.Home, "%s", config)
		login(t, ssh.Backend{}, tg)
	}

	configure(t, tg.Home, "CheckHostIP yes\n")
	addLine(t, tg.Home, knownhosts.Line([]string{"192.0.2.2"}, s.hostKeys[0].PublicKey()))
	login(t, ssh.Backend{}, tg)
}

// The user's password goes only where the configuration lets it.
func TestConfiguredPrompts(t *testing.T) {
	t.Parallel()
	for config, want := range map[string]string{
		"NumberOfPasswordPrompts 2":                                                         "code code",
		"NumberOfPasswordPrompts 2\nKbdInteractiveAuthentication no":                        "password password",
		"NumberOfPasswordPrompts 1\nPreferredAuthentications password,keyboard-interactive": "password code",
		"PasswordAuthentication no\nChallengeResponseAuthentication no":                     "",
		"PreferredAuthentications publickey":                                                "",
		"NumberOfPasswordPrompts 0":                                                         "",
		"BatchMode yes":                                                                     "",
	} {
		received := make(chan string, 16)
		wrong := errors.New("wrong")
		_, tg, _ := asking(t, insteadOfKey(gossh.ServerAuthCallbacks{
			PasswordCallback: func(gossh.ConnMetadata, []byte) (*gossh.Permissions, error) {
				received <- "password"
				return nil, wrong
			},
			KeyboardInteractiveCallback: func(c gossh.ConnMetadata, ask gossh.KeyboardInteractiveChallenge) (*gossh.Permissions, error) {
				received <- "code"
				return code("right")(c, ask)
			},
		}), "a", "b", "c")
		configure(t, tg.Home, "%s\n", config)
		refused(t, ssh.Backend{}, tg, gat.Denied)

		var got []string
		for len(received) > 0 {
			got = append(got, <-received)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q: the server got %q, want %q", config, got, want)
		}
	}
}

func TestBatchModeAsksNothing(t *testing.T) {
	t.Parallel()
	s, tg, d, _ := unknownServer(t, "BatchMode yes\n", "yes", "secret")
	wantUnknownHost(t, refused(t, ssh.Backend{}, tg, gat.Denied))

	addKnownHosts(t, tg.Home, s)
	writeKey(t, tg.Home, "id_ed25519", newRawKey(t, "ed25519"), "secret")
	refused(t, ssh.Backend{}, tg, gat.Denied, "id_ed25519")
	if len(d.asked) > 0 {
		t.Errorf("asked %q", d.asked)
	}
}

// Another site of the session may accept a key under a laxer configuration.
func TestStrictCheckingIgnoresKeyThatWasNotSaved(t *testing.T) {
	t.Parallel()
	const config = "UserKnownHostsFile /dev/null\nStrictHostKeyChecking "
	_, tg, _, _ := unknownServer(t, config+"accept-new\n")
	backend := ssh.Backend{Shared: ssh.NewShared()}
	login(t, backend, tg)

	configure(t, tg.Home, "%syes\n", config)
	wantUnknownHost(t, refused(t, backend, tg, gat.Denied))
}

// OpenSSH 10.5 added this type, and its default key file.
func TestPostQuantumKeys(t *testing.T) {
	t.Parallel()
	raw, err := gossh.GenerateCompositeKey(gossh.KeyAlgoMLDSA44Ed25519)
	if err != nil {
		t.Fatal(err)
	}
	s := &server{name: "h", hostKeys: []gossh.Signer{signerOf(t, raw)}}
	home := newHome(t)
	addKnownHosts(t, home, s)
	writeKey(t, home, "id_mldsa44_ed25519", raw, "")

	backend := ssh.Backend{}
	backend.Config.Program = "none" // the installed ssh may be older
	login(t, backend, target(t, "ssh://me@h", home, s))
}
