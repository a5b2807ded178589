package bootstrap

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/pem"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
)

// A Key is an SSH key that is generated for one run.
type Key struct {
	private []byte
	public  string
}

// NewKey generates an Ed25519 key.
func NewKey() (Key, error) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return Key{}, err
	}
	block, err := ssh.MarshalPrivateKey(private, "")
	if err != nil {
		return Key{}, err
	}
	key, err := ssh.NewPublicKey(public)
	if err != nil {
		return Key{}, err
	}
	return Key{pem.EncodeToMemory(block), publicText(key)}, nil
}

// MarshalText returns the private key.
func (k Key) MarshalText() ([]byte, error) { return k.private, nil }

// UnmarshalText parses the result of [Key.MarshalText].
func (k *Key) UnmarshalText(text []byte) error {
	signer, err := ssh.ParsePrivateKey(text)
	if err != nil {
		return err
	}
	*k = Key{bytes.Clone(text), publicText(signer.PublicKey())}
	return nil
}

func publicText(key ssh.PublicKey) string {
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key)))
}

// scriptTimeout limits each script that runs on an instance.
const scriptTimeout = 20 * time.Second

// A Login is the SSH access to one instance. It uses none of the user's keys or SSH settings.
type Login struct {
	Gat     *gat.Site
	dir     string // .ssh directory that only this login uses
	first   Key
	rekeyed bool // an earlier launcher has replaced the first host key
}

// NewLogin prepares a login and stores its keys in cfg.Home. It retains the host keys that an earlier launcher has
// stored there. It does not connect.
func NewLogin(cfg gat.SiteConfig, address netip.Addr, b Boot) (l *Login, err error) {
	l = &Login{dir: filepath.Join(cfg.Home, ".ssh"), first: b.Host}
	const keyName = "made-for-this-run" // the name appears in receipts
	const config = "HostKeyAlias instance\nStrictHostKeyChecking yes\nIdentityAgent none\nConnectTimeout 10\nIdentityFile ~/.ssh/" + keyName + "\n"
	if err := errors.Join(os.MkdirAll(l.dir, 0o700), l.write("config", config), l.write(keyName, string(b.User.private))); err != nil {
		return nil, err
	}

	known, _ := os.ReadFile(filepath.Join(l.dir, "known_hosts"))
	if len(known) > 0 {
		l.rekeyed = !bytes.Contains(known, []byte(b.Host.public))
	} else if err := l.trust(b.Host.public); err != nil {
		return nil, err
	}

	cfg.Ask = nil
	cfg.Retries = -1
	cfg.URLs = []*url.URL{{Scheme: "ssh", User: url.User("zorilla"), Host: netip.AddrPortFrom(address, 22).String()}}
	l.Gat, err = gat.NewSite(cfg)
	return l, err
}

func (l *Login) write(name, text string) error {
	return os.WriteFile(filepath.Join(l.dir, name), []byte(text), 0o600)
}

func (l *Login) trust(keys ...string) error {
	return l.write("known_hosts", "instance "+strings.Join(keys, "\ninstance ")+"\n")
}

func (l *Login) run(ctx context.Context, script string, args ...string) ([]byte, error) {
	ctx, cancel := timing.WithTimeout(ctx, scriptTimeout)
	defer cancel()
	return (&host.Host{Gat: l.Gat}).Script(ctx, script, nil, args...)
}

// askRoot sends a request to the instance's boot script, which runs as root, and returns the reply.
func (l *Login) askRoot(ctx context.Context, request string) ([]byte, error) {
	return l.run(ctx, `cd /run/zorilla && : >"ask/$1" && until [ -s "$1" ]; do sleep 0.1; done && cat "$1"`, request)
}

// Enter logs in, and replaces the SSH host key that was passed in the instance's user-data with one
// generated on the instance. It may be called again after an error.
func (l *Login) Enter(ctx context.Context) error {
	if err := l.Gat.Login(ctx); err != nil || l.rekeyed {
		return err
	}
	text, err := l.run(ctx, "cat /run/zorilla/key")
	if err != nil {
		return err
	}
	key, _, _, _, err := ssh.ParseAuthorizedKey(text)
	if err != nil {
		return fmt.Errorf("parse the host key that the instance generated: %w", err)
	}
	// Trust both the old and the new host key: if the connection breaks now, the server may present either
	// next time.
	if err := l.trust(l.first.public, publicText(key)); err != nil {
		return err
	}
	if _, err := l.askRoot(ctx, "rekey"); err != nil {
		return err
	}
	return l.trust(publicText(key))
}

// WriteLine atomically replaces the contents of a file on the instance with line. The pilot polls such files.
func (l *Login) WriteLine(ctx context.Context, file, line string) error {
	_, err := l.run(ctx, `umask 077; echo "$2" >"$1.new" && mv "$1.new" "$1"`, file, line)
	return err
}

// Traffic describes the data that an instance has sent.
type Traffic struct {
	Out, Inner int64 // upper bounds on the bytes to the internet and to other subnets
	Rejected   bool  // the share of the quota for hosts other than the launcher was used up
}

// Seal makes the instance stop sending and power off. It returns the instance's total traffic.
func (l *Login) Seal(ctx context.Context) (sent Traffic, err error) {
	text, err := l.askRoot(ctx, "seal")
	if err == nil {
		_, err = fmt.Sscan(string(text), &sent.Out, &sent.Inner, &sent.Rejected)
	}
	sent.Out += lastBytes
	sent.Inner += lastBytes
	return sent, err
}
