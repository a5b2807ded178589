package k8s

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/backends/internal/rest"
	"github.com/zorilla-grid/zorilla/gat"
)

const (
	pluginTimeout = 2 * time.Minute  // long enough for a login in a browser
	expiryMargin  = 10 * time.Second // a credential is renewed this long before it expires
)

// A credential is a token, a client certificate, or both.
type credential struct {
	token       string
	certificate tls.Certificate
	expires     time.Time // zero if unknown
}

// credentials loads and caches the credential of a user. It is safe for concurrent use.
type credentials struct {
	cluster cluster
	user    user
	renewed func() // called after a credential has been loaded, before any request uses it

	loading chan struct{} // a lock, so that only one plugin runs at a time
	current atomic.Pointer[credential]
}

func newCredentials(c cluster, u user, renewed func()) *credentials {
	return &credentials{cluster: c, user: u, renewed: renewed, loading: make(chan struct{}, 1)}
}

// authorize adds the user's token, if any, to a header. It loads the credential if there is none yet, if it
// has expired, or if it is the one that the server has rejected. Rejected may be nil.
func (c *credentials) authorize(ctx context.Context, header http.Header, rejected *credential) (*credential, error) {
	select {
	case c.loading <- struct{}{}:
		defer func() { <-c.loading }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}

	current := c.current.Load()
	expiring := current != nil && !current.expires.IsZero() && time.Until(current.expires) < expiryMargin
	if current == nil || current == rejected || expiring {
		var err error
		if current, err = c.load(ctx); err != nil {
			return nil, &gat.Error{Class: gat.Denied, Err: fmt.Errorf("user %q of the kubeconfig: %w", c.user.name, err), Hint: loginHint}
		}
		c.current.Store(current)
		c.renewed()
	}

	if current.token != "" {
		header.Set("Authorization", "Bearer "+current.token)
	}
	return current, nil
}

// loginHint is the hint for a missing or rejected credential.
const loginHint = "log in to the cluster again or download a new kubeconfig, and test it with kubectl get pods"

// certificate is the GetClientCertificate of connections. Every request calls authorize first.
func (c *credentials) certificate(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	return &c.current.Load().certificate, nil
}

func (c *credentials) load(ctx context.Context) (*credential, error) {
	u := c.user
	token, tokenErr := content("", u.dir, u.TokenFile)
	if u.Token != "" { // it replaces a file that cannot be read
		tokenErr = nil
	}
	certificate, certificateErr := content(u.CertificateData, u.dir, u.Certificate)
	key, keyErr := content(u.KeyData, u.dir, u.Key)
	if err := cmp.Or(tokenErr, certificateErr, keyErr); err != nil {
		return nil, err
	}

	s := pluginStatus{
		Token:                 cmp.Or(strings.TrimSpace(string(token)), u.Token),
		ClientCertificateData: string(certificate),
		ClientKeyData:         string(key),
	}
	var err error
	if s.empty() && u.Exec != nil {
		if s, err = u.Exec.run(ctx, u.dir, c.cluster); err != nil {
			return nil, err
		}
	}
	if s.empty() {
		return nil, errors.New("no token or client certificate")
	}

	loaded := &credential{token: s.Token, expires: s.ExpirationTimestamp}
	if s.ClientCertificateData != "" {
		loaded.certificate, err = tls.X509KeyPair([]byte(s.ClientCertificateData), []byte(s.ClientKeyData))
	}
	return loaded, err
}

// A plugin is a program that prints a credential. The protocol is the API client.authentication.k8s.io.
type plugin struct {
	APIVersion  string `yaml:"apiVersion"`
	Command     string
	Args        []string
	Env         []struct{ Name, Value string }
	InstallHint string `yaml:"installHint"`
	WithCluster bool   `yaml:"provideClusterInfo"`
}

// pluginStatus is the field status of an ExecCredential.
type pluginStatus struct {
	Token                 string
	ClientCertificateData string
	ClientKeyData         string
	ExpirationTimestamp   time.Time
}

func (s pluginStatus) empty() bool { return s.Token == "" && s.ClientCertificateData == "" }

// run runs the plugin without a terminal. A relative path of the program is resolved against dir.
func (p *plugin) run(ctx context.Context, dir string, c cluster) (pluginStatus, error) {
	spec := object{"interactive": false}
	if p.WithCluster {
		authority, _ := c.authority() // Open has read it without an error
		spec["cluster"] = object{
			"server":                     c.Server,
			"tls-server-name":            c.ServerName,
			"insecure-skip-tls-verify":   c.Insecure,
			"certificate-authority-data": authority,
			"config":                     c.pluginConfig(),
		}
	}

	program := p.Command
	if !filepath.IsAbs(program) && filepath.Base(program) != program {
		program = filepath.Join(dir, program)
	}

	ctx, cancel := context.WithTimeout(ctx, pluginTimeout)
	defer cancel()

	cmd := exec.CommandContext(ctx, program, p.Args...)
	cmd.WaitDelay = time.Second // a browser that the plugin has started may keep the output open
	cmd.Env = os.Environ()
	for _, v := range p.Env {
		cmd.Env = append(cmd.Env, v.Name+"="+v.Value)
	}
	info := encode(object{"apiVersion": p.APIVersion, "kind": "ExecCredential", "spec": spec})
	cmd.Env = append(cmd.Env, "KUBERNETES_EXEC_INFO="+string(info))

	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if errors.Is(err, exec.ErrNotFound) {
		stderr.WriteString(p.InstallHint)
	}
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return pluginStatus{}, fmt.Errorf("credential plugin %s: %s", p.Command, joinReason(err.Error(), rest.Text(stderr.String())))
	}

	var reply struct{ Status pluginStatus }
	if json.Unmarshal(out, &reply) != nil { // omit the output, which may contain a secret
		return pluginStatus{}, fmt.Errorf("credential plugin %s did not print an ExecCredential", p.Command)
	}
	return reply.Status, nil
}
