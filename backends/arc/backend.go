package arc

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/internal/gsi"
	"github.com/zorilla-grid/zorilla/backends/internal/rest"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// Backend serves arc:// URLs. Its logins share the keys that the user unlocks.
type Backend struct {
	getenv func(string) string
	keys   *gsi.Keyring
}

// New returns a Backend. It reads the user's credential at the first login.
func New() *Backend { return &Backend{getenv: os.Getenv, keys: gsi.NewKeyring()} }

// Schemes implements [gat.Backend].
func (*Backend) Schemes() []string { return []string{"arc"} }

// Kind implements [gat.Kinded].
func (*Backend) Kind() gat.Kind { return gat.Kind{Queue: "arc", NoShell: true} }

// Support implements [gat.Supporter].
func (*Backend) Support() gat.Support {
	return gat.Support{
		Title: "ARC",
		Fields: []gat.Field{
			gat.FieldCores, gat.FieldMemory, gat.FieldDisk, gat.FieldWalltime,
			gat.FieldQueue, gat.FieldExclusive, gat.FieldNative,
		},
		Ignored:       []gat.Field{gat.FieldMinWalltime, gat.FieldWarning},
		ViaQueue:      []gat.Field{gat.FieldGPUs},
		ViaNative:     []gat.Field{gat.FieldGPUs},
		NativeExample: "runtimeenvironment=NAME",
	}
}

// Check implements [gat.Backend].
func (*Backend) Check(u *url.URL) error {
	_, err := apiURL(u)
	return err
}

// apiURL returns the base URL of the REST API. Both ARC 6 and ARC 7 serve version 1.0.
func apiURL(u *url.URL) (string, error) {
	port := cmp.Or(u.Port(), "443")
	number, err := strconv.ParseUint(port, 10, 16)
	hasExtras := u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != ""
	validPort := err == nil && number != 0
	if !validPort || u.Hostname() == "" || hasExtras {
		return "", hint.Errorf(errors.New("invalid ARC URL"), "write arc://HOST[:PORT] without a user name or path, such as arc://ce.example.org")
	}
	return "https://" + net.JoinHostPort(u.Hostname(), port) + "/arex/rest/1.0/", nil
}

// Open checks that the CE accepts the user's credential.
func (b *Backend) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	base, err := apiURL(t.URL)
	if err != nil {
		return nil, &gat.Error{Class: gat.Invalid, Err: err}
	}
	paths := gsi.Locate(b.getenv, t.Home, time.Now())
	cred, err := b.credential(ctx, t, paths)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{
		MinVersion:           tls.VersionTLS12,
		GetClientCertificate: cred.certificate,

		// Package tls supports neither signing policies nor host names of the form host/NAME, so
		// VerifyConnection verifies the server instead.
		InsecureSkipVerify: true,
		VerifyConnection:   hostVerifier(paths.Authorities, t.URL.Hostname()),
	}
	l := &login{
		base:       base,
		credential: cred,
		client:     rest.New(rest.Options{Dial: t.Dial, TLS: config}),
		done:       make(chan struct{}),
		outcomes:   make(map[gat.JobID]gat.JobStatus),
		names:      make(map[gat.JobID]string),
	}
	// ARC 7 describes its queues to anyone, so only a request about jobs tests the credential.
	if _, err := l.act(ctx, "status", []gat.JobID{"none"}); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

var (
	_ gat.Backend  = (*Backend)(nil)
	_ gat.Kinded   = (*Backend)(nil)
	_ gat.Renderer = (*Backend)(nil)
)
