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
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// newKey returns a fresh key pair, the private half as OpenSSH writes it.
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

// sshFile replaces a file in the .ssh of the user.
func sshFile(b *e2e.Bench, name string, data []byte) string {
	b.T.Helper()
	path := filepath.Join(b.Home, ".ssh", name)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		b.T.Fatal(err)
	}
	return path
}

// lockKey locks the user's key with a passphrase.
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
	for name, make := range map[string]func(b *e2e.Bench) e2e.Bad{
		"the name does not resolve": func(b *e2e.Bench) e2e.Bad {
			return e2e.Bad{Site: e2e.BadURL("ssh://alice@no-such-host.invalid"),
				Says: []string{"the name no-such-host.invalid does not resolve", "check the spelling"},
				Change: func(o *runner.Config) {
					o.Dial = func(context.Context, string, string) (net.Conn, error) {
						return nil, &net.DNSError{Err: "no such host", Name: "no-such-host.invalid", IsNotFound: true}
					}
				}}
		},
		"the connection is refused": func(b *e2e.Bench) e2e.Bad {
			return e2e.Bad{Site: e2e.BadURL(b.URL(farm.Plain) + ":23"),
				Says: []string{"connect to " + farm.Plain.Addr + ":23: connection refused", "is 23 the right port"}}
		},
		"the key is not known there": func(b *e2e.Bench) e2e.Bad {
			pub, key := newKey(b.T, "")
			sshFile(b, "id_ed25519", key)
			return e2e.Bad{Site: e2e.BadURL(b.URL(farm.Plain)),
				Says: []string{"permission denied", ssh.FingerprintSHA256(pub), "authorized_keys"}}
		},
		"there is no key": func(b *e2e.Bench) e2e.Bad {
			if err := os.Remove(filepath.Join(b.Home, ".ssh", "id_ed25519")); err != nil {
				b.T.Fatal(err)
			}
			return e2e.Bad{Site: e2e.BadURL(b.URL(farm.Plain)), Says: []string{"permission denied", "no key was found", "make a key with ssh-keygen"}}
		},
		"the user is not known there": func(b *e2e.Bench) e2e.Bad {
			return e2e.Bad{Site: e2e.BadURL("ssh://mallory@" + farm.Plain.Addr),
				Says: []string{"permission denied", "is mallory the right user name"}}
		},
		"the host key changed": func(b *e2e.Bench) e2e.Bad {
			pub, _ := newKey(b.T, "")
			file := sshFile(b, "known_hosts", []byte(knownhosts.Line([]string{farm.Plain.Addr}, pub)+"\n"))
			return e2e.Bad{Site: e2e.BadURL(b.URL(farm.Plain)), Says: []string{
				"the host key of " + farm.Plain.Addr + ":22 has changed",
				"known is ssh-ed25519 " + ssh.FingerprintSHA256(pub) + " at " + file + ":1",
				"`ssh-keygen -f " + file + " -R " + farm.Plain.Addr + "`",
				"`ssh -o UserKnownHostsFile=" + file + " alice@" + farm.Plain.Addr + "`",
			}}
		},
		"the host key is not known": func(b *e2e.Bench) e2e.Bad {
			file := sshFile(b, "known_hosts", nil)
			return e2e.Bad{Site: e2e.BadURL(b.URL(farm.Plain)), Says: []string{
				"the host key of " + farm.Plain.Addr + ":22 is unknown",
				"SHA256:",
				"log in once with `ssh -o UserKnownHostsFile=" + file + " alice@" + farm.Plain.Addr + "`",
			}}
		},
		"the key is locked and nobody is there": func(b *e2e.Bench) e2e.Bad {
			lockKey(b, "sesame")
			return e2e.Bad{Site: e2e.BadURL(b.URL(farm.Plain)), Says: []string{"is locked", "nobody can be asked", "ssh-add"}}
		},
		"the user does not know the passphrase": func(b *e2e.Bench) e2e.Bad {
			lockKey(b, "sesame")
			return e2e.Bad{Site: e2e.BadURL(b.URL(farm.Plain)), Says: []string{"wrong passphrase, 3 times"},
				Change: func(o *runner.Config) {
					o.Ask = func(context.Context, string, string, bool) (string, error) { return "open", nil }
				}}
		},
		"the user does not want to be asked": func(b *e2e.Bench) e2e.Bad {
			lockKey(b, "sesame")
			return e2e.Bad{Site: e2e.BadURL(b.URL(farm.Plain)), Says: []string{"no terminal"},
				Change: func(o *runner.Config) {
					o.Ask = func(context.Context, string, string, bool) (string, error) { return "", errors.New("no terminal") }
				}}
		},
		"a host behind does not resolve": func(b *e2e.Bench) e2e.Bad {
			return e2e.Bad{Site: e2e.BadURL(b.URL(farm.Bastion)) + "hosts = [\"inner9\"]\n", Says: []string{"inner9", "resolve"}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := e2e.NewBench(t, farm)
			c := make(b)
			failsAlone(b, c)
			othersSuffice(b, c)
		})
	}
}

func TestLoginTimesOut(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	e2e.OnHost(t, farm.Plain, `nft add table inet deaf && nft 'add chain inet deaf in { type filter hook input priority 0; }' && nft add rule inet deaf in tcp dport 22 drop`)
	c := e2e.Bad{Site: e2e.BadURL("ssh://alice@" + farm.Plain.Addr), Within: 45 * time.Second,
		Says: []string{"timed out", "is the host up, and does a firewall drop port 22?"}}
	t.Run("alone", func(t *testing.T) {
		t.Parallel()
		b := e2e.NewBench(t, farm)
		failsAlone(b, c)
	})
	t.Run("others suffice", func(t *testing.T) {
		t.Parallel()
		b := e2e.NewBench(t, farm)
		othersSuffice(b, c)
	})
}

// TestLoginAsks gives the right passphrase at the second try, once for the
// site's own host and those behind it.
func TestLoginAsks(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	lockKey(b, "sesame")
	var questions []string
	r, _ := attempt(b, workload.Job{App: b.Script("uname -n\n"), Workers: 1},
		fmt.Sprintf("[site.cluster]\nurl = %q\nhosts = [\"inner1\"]\nslots = 1\n", b.URL(farm.Bastion)),
		func(o *runner.Config) {
			o.Ask = func(_ context.Context, site, question string, secret bool) (string, error) {
				questions = append(questions, question)
				if site != "cluster" || !secret {
					t.Errorf("asked by %q, secret %v", site, secret)
				}
				return []string{"open", "sesame"}[min(len(questions), 2)-1], nil
			}
		})
	e2e.WantOK(t, r)
	if got := b.Stdout(r, 0); got != "inner1\n" {
		t.Errorf("ran on %q, want inner1", got)
	}
	if len(questions) != 2 || !strings.Contains(questions[0], "id_ed25519") || !strings.Contains(questions[1], "wrong, again") {
		t.Errorf("questions %q", questions)
	}
}
