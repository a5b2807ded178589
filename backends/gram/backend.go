package gram

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/internal/gsi"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Backend serves gram:// URLs. Its logins share the keys that the user unlocks.
type Backend struct {
	getenv  func(string) string
	now     func() time.Time
	timeout time.Duration // timeout of one request
	keys    *gsi.Keyring
}

// New returns a Backend. It reads the user's key at the first login.
func New() *Backend {
	return &Backend{getenv: os.Getenv, now: time.Now, timeout: time.Minute, keys: gsi.NewKeyring()}
}

// Schemes implements [gat.Backend].
func (*Backend) Schemes() []string { return []string{"gram"} }

// Kind implements [gat.Kinded].
func (*Backend) Kind() gat.Kind { return gat.Kind{Queue: "gram", NoShell: true} }

// Support implements [gat.Supporter].
func (*Backend) Support() gat.Support {
	return gat.Support{
		Title: "GRAM",
		Fields: []gat.Field{
			gat.FieldCores, gat.FieldMemory, gat.FieldWalltime,
			gat.FieldQueue, gat.FieldAccount, gat.FieldNative,
		},
		Ignored:       []gat.Field{gat.FieldDisk, gat.FieldMinWalltime, gat.FieldWarning},
		ViaQueue:      []gat.Field{gat.FieldGPUs},
		ViaNative:     []gat.Field{gat.FieldGPUs},
		NativeExample: "NAME=VALUE",
	}
}

// Check implements [gat.Backend].
func (*Backend) Check(u *url.URL) error {
	_, err := parseURL(u)
	return err
}

// A service is one job manager behind a gatekeeper, the Globus server that authenticates users and accepts
// their jobs.
type service struct {
	host, port, name string
	pe               string // Grid Engine's parallel environment; empty for other schedulers
}

func (s service) address() string { return net.JoinHostPort(s.host, s.port) }

var plainName = lazyregexp.New(`^\w[\w.-]*$`)

func parseURL(u *url.URL) (service, error) {
	s := service{host: u.Hostname(), port: cmp.Or(u.Port(), "2119"), name: cmp.Or(strings.Trim(u.Path, "/"), "jobmanager")}
	port, err := strconv.ParseUint(s.port, 10, 16)
	validAddress := err == nil && port != 0 && s.host != ""
	if !validAddress || !plainName.MatchString(s.name) || u.Fragment != "" {
		return s, hint.Errorf(errors.New("invalid GRAM URL"), "write gram://HOST[:PORT]/SERVICE, such as gram://grid.example.org/jobmanager-slurm")
	}

	if u.User != nil {
		err := errors.New("a GRAM URL cannot contain a user name, because your certificate identifies you")
		return s, hint.Errorf(err, "write gram://%s%s", u.Host, u.EscapedPath())
	}

	if u.RawQuery != "" {
		var ok bool
		if s.pe, ok = strings.CutPrefix(u.RawQuery, "pe="); !ok || !plainName.MatchString(s.pe) {
			err := fmt.Errorf("invalid option %q in the GRAM URL", u.RawQuery)
			return s, hint.Errorf(err, "write ?pe=NAME to select a parallel environment of Grid Engine; there are no other options")
		}
	} else if strings.Contains(s.name, "sge") {
		s.pe = "smp"
	}
	return s, nil
}

// Open checks that the gatekeeper accepts the user's certificate and offers the service. It starts no
// process at the site.
func (b *Backend) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	s, err := parseURL(t.URL)
	if err != nil {
		return nil, &gat.Error{Class: gat.Invalid, Err: err}
	}

	paths := gsi.Locate(b.getenv, t.Home, b.now())
	l := &login{backend: b, service: s, dial: t.Dial, slots: make(chan struct{}, maxConnections), jobs: make(map[gat.JobID]*job)}
	if l.dial == nil {
		l.dial = new(net.Dialer).DialContext
	}

	if l.user, err = b.keys.User(ctx, t, paths, b.now()); err != nil {
		return nil, err
	}
	proxy, err := l.user.Proxy(b.now())
	if err != nil {
		return nil, err
	}

	if l.trust, err = gsi.ReadTrust(paths.Authorities); err != nil {
		return nil, err
	}
	if l.owner, err = l.trust.Owner(proxy.Chain, b.now()); err != nil {
		return nil, err
	}

	l.authInfo = fmt.Sprintf("certificate %q", gsi.Subject(l.owner))
	if paths.Proxy != "" {
		l.authInfo += ", proxy " + paths.Proxy
	}

	l.ctx, l.cancel = context.WithCancel(context.Background())
	if err := l.ping(ctx, proxy); err != nil {
		defer l.Close()
		if errors.Is(err, errRejected) {
			err = cmp.Or(l.checkClock(ctx), err)
		}
		return nil, err
	}
	return l, nil
}

// acquire takes a slot of semaphore, or returns an error when ctx is done.
func acquire(ctx context.Context, semaphore chan<- struct{}) error {
	select {
	case semaphore <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

var (
	_ gat.Backend  = (*Backend)(nil)
	_ gat.Kinded   = (*Backend)(nil)
	_ gat.Renderer = (*Backend)(nil)
)
