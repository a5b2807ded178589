package gram

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/backends/internal/gsi"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
)

// maxConnections is the maximum number of connections that a login has open at a time.
const maxConnections = 4

// A login is a user's access to one GRAM job manager. It holds no connection, so it never breaks.
type login struct {
	backend *Backend
	service service
	dial    gat.DialFunc
	slots   chan struct{} // a semaphore for connections

	user     *gsi.User
	owner    *x509.Certificate // the user's certificate
	trust    *gsi.Trust
	authInfo string

	ctx    context.Context // cancelled by Close
	cancel context.CancelFunc

	mu   sync.Mutex
	jobs map[gat.JobID]*job
}

func (l *login) Done() <-chan struct{}    { return l.ctx.Done() }
func (l *login) Err() error               { return nil }
func (l *login) How() string              { return l.authInfo }
func (l *login) PollEvery() time.Duration { return time.Minute }

func (l *login) Close() error {
	l.cancel()
	return nil
}

func (l *login) ping(ctx context.Context, proxy *gsi.Credential) error {
	_, err := l.send(ctx, &request{kind: pinging, address: l.service.address(), path: "ping/" + l.service.name, proxy: proxy})
	return err
}

// checkClock returns an error if the gatekeeper rejects proxies because, by its clock, they are not yet
// valid. GRAM does not report its time, so checkClock does a binary search for the newest proxy that is
// accepted.
func (l *login) checkClock(ctx context.Context) error {
	accepts := func(age time.Duration) bool {
		proxy, err := l.user.Backdated(l.backend.now(), age)
		return err == nil && l.ping(ctx, proxy) == nil
	}

	low := gsi.Backdate
	high := 26 * time.Hour // the upper bound exceeds any clock error that a wrong time zone can cause
	if !accepts(high) {
		return nil
	}
	if accepts(low) {
		return &gat.Error{Class: gat.Transient, Err: errors.New("the gatekeeper closed the connection")}
	}

	for high-low > gsi.Backdate {
		if middle := (low + high) / 2; accepts(middle) {
			high = middle
		} else {
			low = middle
		}
	}

	about := strings.TrimSuffix(high.Round(2*gsi.Backdate).String(), "0s")
	return &gat.Error{Class: gat.Denied, Err: fmt.Errorf("this machine's clock is about %s ahead of the gatekeeper's clock", about),
		Hint: "run `" + usershell.Current().PrintTime() + "`: if the time is wrong, set this machine's clock, otherwise contact the site's administrator"}
}

var (
	_ gat.Described = (*login)(nil)
	_ gat.Paced     = (*login)(nil)
)
