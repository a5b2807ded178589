package ssh

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	gossh "golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/backends/internal/sshconfig"
	"github.com/zorilla-grid/zorilla/gat"
)

const maxKeys = 32 // maximum number of keys offered to one server

// A keyring holds the keys for one server, in the order in which they are offered. It is loaded on first
// use.
type keyring struct {
	site     string
	home     string
	identity string // path of the key that the URL names; empty means the configured keys
	jump     bool   // the server is a jump host, so the URL's key is offered before the configured keys, not instead of them
	agent    string // the agent's socket, "none", or empty for the environment's
	config   sshconfig.Host
	shared   *Shared

	ask      gat.Asker
	prompted func(context.Context)
	pause    func(context.Context, func())

	mu     sync.Mutex
	loaded bool
	keys   []*key
	notes  []string // why certain keys could not be used

	securityKey *key // a configured hardware key that is not in the agent; nil if there is none
}

// keyring returns a new keyring for the server h.
func (c *connector) keyring(h *hop) *keyring {
	r := &keyring{site: c.target.Site, home: c.home, identity: c.identity, agent: c.backend.Agent, config: h.config, shared: c.shared,
		ask: asker(h.config, c.target.Ask), prompted: c.target.Prompted, pause: c.target.Pause}
	if r.agent == "" {
		r.agent = h.config.IdentityAgent
	}
	return r
}

// list returns the keys in the order in which they are offered, and notes on those that could not be used.
func (ke *keyring) list() ([]*key, []string) {
	ke.mu.Lock()
	defer ke.mu.Unlock()
	if !ke.loaded {
		ke.loaded = true
		ke.load()
	}
	return ke.keys, ke.notes
}

// load fills the keyring in the same order as ssh(1):
//   - the configured certificates;
//   - the agent's keys that are configured;
//   - the agent's other keys, unless IdentitiesOnly is set;
//   - the configured keys that are not in the agent.
//
// The order matters because servers disconnect after some keys (MaxAuthTries of sshd_config(5), 6 by
// default).
func (ke *keyring) load() {
	if ke.config.Disables("pubkeyauthentication") && ke.identity == "" {
		ke.notes = append(ke.notes, "keys are disabled by `PubkeyAuthentication no` in the ssh configuration")
		return
	}

	held, errs := agentKeys(ke.agent)
	for _, err := range errs {
		ke.notes = append(ke.notes, err.Error())
	}

	files, only := ke.files()
	have := slices.Concat(held, files)
	for _, path := range ke.config.CertificateFiles {
		k, err := ke.certificate(path, have)
		if err != nil {
			ke.notes = append(ke.notes, err.Error())
			continue
		}
		ke.add(k)
	}
	if len(ke.config.CertificateFiles) == 0 {
		files = ke.withCertificates(files, have)
	}

	configured := func(k *key) bool {
		return slices.ContainsFunc(files, func(f *key) bool { return f.is(k.public()) })
	}
	for _, k := range held {
		if configured(k) {
			ke.add(k)
		}
	}
	for _, k := range held {
		if !only {
			ke.add(k)
		}
	}

	for _, k := range files {
		if k.canSign() {
			ke.add(k)
		} else if !slices.ContainsFunc(held, func(h *key) bool { return h.is(k.public()) }) {
			ke.notes = append(ke.notes, k.missingError().Error())
			if k.inHardware() && !strings.HasSuffix(k.name, ".pub") {
				ke.securityKey = k
			}
		}
	}
}

// add adds k, unless the keyring already has the same key or is full.
func (ke *keyring) add(k *key) {
	pub := k.public()
	if len(ke.keys) < maxKeys && !slices.ContainsFunc(ke.keys, func(o *key) bool { return o == k || o.is(pub) }) {
		ke.keys = append(ke.keys, k)
	}
}

// files reads the configured key files that exist. The result only is true if ssh-agent keys that match
// none of these files must not be offered.
func (ke *keyring) files() (keys []*key, only bool) {
	paths := ke.config.IdentityFiles
	usual := ke.config.DefaultIdentities
	only = ke.config.IdentitiesOnly
	if ke.identity != "" {
		path := ke.identity
		if rest, ok := strings.CutPrefix(path, "~/"); ok {
			path = filepath.Join(ke.home, rest)
		}
		if ke.jump {
			paths = append([]string{path}, paths...)
		} else {
			paths = []string{path}
			usual = false
			only = true
		}
	}

	for _, path := range paths {
		k, err := ke.shared.readKey(path, ke.short(path))
		switch {
		case err == nil:
			keys = append(keys, k)
		case errors.Is(err, fs.ErrNotExist) && readPublic(path+".pub") != nil:
			keys = append(keys, &key{name: ke.short(path) + ".pub", path: path, pub: readPublic(path + ".pub")})
		case !errors.Is(err, fs.ErrNotExist) || (!usual && !sshconfig.IsDefaultIdentity(path)):
			ke.notes = append(ke.notes, err.Error())
		}
	}
	return keys, only
}

// short abbreviates the home directory in path to ~, for messages.
func (ke *keyring) short(path string) string {
	if rest, ok := strings.CutPrefix(path, filepath.Clean(ke.home)+string(filepath.Separator)); ok {
		return "~/" + filepath.ToSlash(rest)
	}
	return path
}

// withCertificates returns files with each key followed by its certificate KEY-cert.pub, if that exists.
func (ke *keyring) withCertificates(files, have []*key) []*key {
	var all []*key
	for _, k := range files {
		all = append(all, k)
		cert, err := ke.certificate(strings.TrimSuffix(k.path, ".pub")+"-cert.pub", have)
		switch {
		case err == nil:
			all = append(all, cert)
		case !errors.Is(err, fs.ErrNotExist):
			ke.notes = append(ke.notes, err.Error())
		}
	}
	return all
}

// certificate reads a user certificate. Its private key must be among have.
func (ke *keyring) certificate(path string, have []*key) (*key, error) {
	name := ke.short(path)
	text, err := readFile(path, maxKey)
	if err != nil {
		return nil, fmt.Errorf("read certificate: %w", err)
	}
	cert, ok := parsePublic(text).(*gossh.Certificate)
	if !ok || cert.CertType != gossh.UserCert {
		return nil, fmt.Errorf("%s is not a user certificate", name)
	}
	if i := slices.IndexFunc(have, func(k *key) bool { return k.is(cert) }); i >= 0 {
		return have[i], nil // the agent has the certificate
	}
	i := slices.IndexFunc(have, func(k *key) bool { return k.is(cert.Key) && k.canSign() })
	if i < 0 {
		return nil, fmt.Errorf("the key of the certificate %s is neither configured nor in ssh-agent", name)
	}
	return &key{name: "certificate " + name, pub: cert, private: have[i]}, nil
}
