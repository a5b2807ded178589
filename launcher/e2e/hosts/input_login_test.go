package hosts_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// newKey returns a new key pair, with the private key in the file format of OpenSSH.
func newKey(t testing.TB, passphrase string) (ssh.PublicKey, []byte) {
	t.Helper()
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return marshalKey(t, private, passphrase)
}

func marshalKey(t testing.TB, private any, passphrase string) (ssh.PublicKey, []byte) {
	t.Helper()
	var block *pem.Block
	var err error
	if passphrase == "" {
		block, err = ssh.MarshalPrivateKey(private, "")
	} else {
		block, err = ssh.MarshalPrivateKeyWithPassphrase(private, "", []byte(passphrase))
	}
	if err != nil {
		t.Fatal(err)
	}
	signer, err := ssh.NewSignerFromKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return signer.PublicKey(), pem.EncodeToMemory(block)
}

// sshFile writes a file in the user's .ssh directory, and returns its path.
func sshFile(b *e2e.Bench, name string, data []byte) string {
	b.T.Helper()
	path := filepath.Join(b.Home, ".ssh", name)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		b.T.Fatal(err)
	}
	return path
}

// lockKey encrypts the user's key with a passphrase.
func lockKey(b *e2e.Bench, passphrase string) {
	b.T.Helper()
	data, err := os.ReadFile(b.Farm.Key)
	if err != nil {
		b.T.Fatal(err)
	}
	private, err := ssh.ParseRawPrivateKey(data)
	if err != nil {
		b.T.Fatal(err)
	}
	_, locked := marshalKey(b.T, private, passphrase)
	sshFile(b, "id_ed25519", locked)
}

func TestLoginFails(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	for name, make := range map[string]func(b *e2e.Bench) e2e.BadSite{
		"the name does not resolve": func(b *e2e.Bench) e2e.BadSite {
			return e2e.BadSite{Site: e2e.BadURL("ssh://alice@no-such-host.invalid"),
				Class: gat.NotFound, Mentions: []string{"no-such-host.invalid"},
				Change: func(o *runner.Config) {
					o.Dial = func(context.Context, string, string) (net.Conn, error) {
						return nil, &net.DNSError{Err: "no such host", Name: "no-such-host.invalid", IsNotFound: true}
					}
				}}
		},
		"the connection is refused": func(b *e2e.Bench) e2e.BadSite {
			return e2e.BadSite{Site: e2e.BadURL(b.URL(farm.Plain) + ":23"),
				Class: gat.Transient, Cause: syscall.ECONNREFUSED, Mentions: []string{farm.Plain.Addr + ":23"}}
		},
		"the key is not authorized": func(b *e2e.Bench) e2e.BadSite {
			pub, key := newKey(b.T, "")
			sshFile(b, "id_ed25519", key)
			return e2e.BadSite{Site: e2e.BadURL(b.URL(farm.Plain)),
				Class: gat.Denied, Mentions: []string{ssh.FingerprintSHA256(pub), "authorized_keys"}}
		},
		"there is no key": func(b *e2e.Bench) e2e.BadSite {
			if err := os.Remove(filepath.Join(b.Home, ".ssh", "id_ed25519")); err != nil {
				b.T.Fatal(err)
			}
			return e2e.BadSite{Site: e2e.BadURL(b.URL(farm.Plain)), Class: gat.Denied, Mentions: []string{"id_ed25519", "ssh-keygen"}}
		},
		"the user is unknown": func(b *e2e.Bench) e2e.BadSite {
			return e2e.BadSite{Site: e2e.BadURL("ssh://mallory@" + farm.Plain.Addr),
				Class: gat.Denied, Mentions: []string{"mallory", "authorized_keys"}}
		},
		"the host key changed": func(b *e2e.Bench) e2e.BadSite {
			pub, _ := newKey(b.T, "")
			file := sshFile(b, "known_hosts", []byte(knownhosts.Line([]string{farm.Plain.Addr}, pub)+"\n"))
			return e2e.BadSite{Site: e2e.BadURL(b.URL(farm.Plain)), Class: gat.Denied, Mentions: []string{
				farm.Plain.Addr + ":22",
				ssh.FingerprintSHA256(pub),
				file + ":1",
				"`ssh-keygen -f " + file + " -R " + farm.Plain.Addr + "`",
				"`ssh -o UserKnownHostsFile=" + file + " alice@" + farm.Plain.Addr + "`",
			}}
		},
		"the host key is unknown": func(b *e2e.Bench) e2e.BadSite {
			file := sshFile(b, "known_hosts", nil)
			return e2e.BadSite{Site: e2e.BadURL(b.URL(farm.Plain)), Class: gat.Denied, Mentions: []string{
				farm.Plain.Addr + ":22",
				"SHA256:",
				"`ssh -o UserKnownHostsFile=" + file + " alice@" + farm.Plain.Addr + "`",
			}}
		},
		"the key is encrypted and there is no way to prompt": func(b *e2e.Bench) e2e.BadSite {
			lockKey(b, "sesame")
			return e2e.BadSite{Site: e2e.BadURL(b.URL(farm.Plain)), Class: gat.Denied, Mentions: []string{"id_ed25519", "ssh-add"}}
		},
		"the passphrase is wrong": func(b *e2e.Bench) e2e.BadSite {
			lockKey(b, "sesame")
			return e2e.BadSite{Site: e2e.BadURL(b.URL(farm.Plain)), Class: gat.Denied, Mentions: []string{"id_ed25519", " 3 "},
				Change: func(o *runner.Config) {
					o.Ask = func(context.Context, string, string, bool) (string, error) { return "open", nil }
				}}
		},
		"the prompt fails": func(b *e2e.Bench) e2e.BadSite {
			lockKey(b, "sesame")
			return e2e.BadSite{Site: e2e.BadURL(b.URL(farm.Plain)), Class: gat.Denied, Mentions: []string{"no terminal"},
				Change: func(o *runner.Config) {
					o.Ask = func(context.Context, string, string, bool) (string, error) { return "", errors.New("no terminal") }
				}}
		},
		"the name of an inner host does not resolve": func(b *e2e.Bench) e2e.BadSite {
			// The testbed has no DNS server, and asking one would be a temporary failure.
			e2e.OnHost(b.T, farm.Bastion, "sed -i 's/^hosts:.*/hosts: files/' /etc/nsswitch.conf")
			return e2e.BadSite{Site: e2e.BadURL(b.URL(farm.Bastion)) + "hosts = [\"inner9\"]\n", Class: gat.NotFound, Mentions: []string{"inner9"}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := e2e.NewBench(t, farm)
			c := make(b)
			failsAlone(b, c)
			succeedsWithLocalSite(b, c)
		})
	}
}

func TestLoginTimesOut(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	e2e.OnHost(t, farm.Plain, `nft add table inet deaf && nft 'add chain inet deaf in { type filter hook input priority 0; }' && nft add rule inet deaf in tcp dport 22 drop`)
	c := e2e.BadSite{Site: e2e.BadURL("ssh://alice@" + farm.Plain.Addr), Within: 45 * time.Second,
		Class: gat.Transient, Mentions: []string{farm.Plain.Addr + ":22"}}
	t.Run("alone", func(t *testing.T) {
		t.Parallel()
		b := e2e.NewBench(t, farm)
		failsAlone(b, c)
	})
	t.Run("with another site", func(t *testing.T) {
		t.Parallel()
		b := e2e.NewBench(t, farm)
		succeedsWithLocalSite(b, c)
	})
}

// TestLoginPromptsForPassphrase enters the right passphrase at the second prompt. The user is not prompted again for the
// inner hosts.
func TestLoginPromptsForPassphrase(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	lockKey(b, "sesame")
	var questions []string
	r, _ := runAndCheckClean(b, workload.Job{App: b.Script("uname -n\n"), Workers: 1},
		fmt.Sprintf("[site.cluster]\nurl = %q\nhosts = [\"inner1\"]\nslots = 1\n", b.URL(farm.Bastion)),
		func(o *runner.Config) {
			o.Ask = func(_ context.Context, site, question string, secret bool) (string, error) {
				questions = append(questions, question)
				if site != "cluster" || !secret {
					t.Errorf("got a prompt of site %q with secret %v, want a secret prompt of site cluster", site, secret)
				}
				return []string{"open", "sesame"}[min(len(questions), 2)-1], nil
			}
		})
	e2e.WantOK(t, r)
	if got := b.Stdout(r, 0); got != "inner1\n" {
		t.Errorf("the worker ran on %q, want inner1", got)
	}
	if len(questions) != 2 || !strings.Contains(questions[0], "id_ed25519") || questions[1] == questions[0] {
		t.Errorf("got the prompts %q, want one for the key id_ed25519, and a different one after the wrong passphrase", questions)
	}
}
