package packages

import (
	"context"
	"errors"
	"net"
	"net/http"
)

// ErrUnreachable says that a server could not be reached or denies access, which may be different elsewhere.
var ErrUnreachable = errors.New("not reachable")

// unreachable makes an error match [ErrUnreachable].
type unreachable struct{ error }

func (e unreachable) Unwrap() []error { return []error{e.error, ErrUnreachable} }

// Dial opens a connection.
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

// Download returns the file in a cache that has a SHA-256, and fetches it from a URL if it is not there. See
// [OpenCache] for dir. It calls begin before it fetches. Dial connects to servers; nil is this machine's own way.
func Download(ctx context.Context, dir, url, sha256 string, dial Dial, begin func()) (path string, err error) {
	c, err := OpenCache(dir)
	if err != nil {
		return "", err
	}
	lock, err := c.lock(ctx)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	a := artefact{URL: url, Hashes: map[string]string{"sha256": sha256}}
	path = c.fileOf(a)
	if isFile(path) {
		return path, nil // its time stays: another run may be sending it
	}
	begin()
	d := newDownloader(new(logins))
	defer d.client.HTTPClient.CloseIdleConnections()
	d.client.RetryWaitMin /= 10 // another machine may reach it
	if t, ok := d.client.HTTPClient.Transport.(*http.Transport); ok && dial != nil {
		t.DialContext, t.Proxy, d.relayed = dial, nil, true
	}
	err = c.fetchOne(ctx, d, a)
	return path, errors.Join(err, c.prune(MaxCache))
}
