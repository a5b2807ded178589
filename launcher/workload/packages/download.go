package packages

import (
	"context"
	"errors"
	"net"
	"net/http"

	"github.com/zorilla-grid/zorilla/launcher/progress"
)

// ErrUnreachable reports that a server could not be reached or denied access. The download may succeed
// from another machine.
var ErrUnreachable = errors.New("server is unreachable")

// unreachable wraps an error so that it matches [ErrUnreachable].
type unreachable struct{ error }

func (e unreachable) Unwrap() []error { return []error{e.error, ErrUnreachable} }

// Dial opens a connection.
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

// Download returns the path of the cached file with the given SHA-256. If the file is not in the cache,
// Download calls begin and then downloads it from url. See [OpenCache] for dir. The dial function connects
// to servers; nil means this machine's default way of connecting.
func Download(ctx context.Context, dir, url, sha256 string, dial Dial, begin func()) (path string, err error) {
	c, err := OpenCache(dir)
	if err != nil {
		return "", err
	}
	lock, err := c.lock(ctx, func() {})
	if err != nil {
		return "", err
	}
	defer lock.Close()
	a := artefact{URL: url, Hashes: map[string]string{"sha256": sha256}}
	path = c.fileOf(a)
	if isFile(path) {
		return path, nil // keep the modification time: another run may be sending the file
	}
	begin()
	d := newDownloader(new(logins))
	defer d.client.HTTPClient.CloseIdleConnections()
	d.client.RetryWaitMin /= 10 // give up quickly, because another machine may reach the server
	if t, ok := d.client.HTTPClient.Transport.(*http.Transport); ok && dial != nil {
		t.DialContext, t.Proxy, d.relayed = dial, nil, true
	}
	d.step = progress.Start(ctx, "downloading "+a.fileName(), 0)
	defer d.step.End()
	err = c.fetchOne(ctx, d, a)
	return path, errors.Join(err, c.prune(MaxCache))
}
