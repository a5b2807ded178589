package packages

import (
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/go-retryablehttp"
	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/pilot/scratch"
)

// Bounds on downloads.
const (
	downloads   = 8           // at a time
	maxArtefact = 8 << 30     // bytes of one
	stall       = time.Minute // without a byte
)

// fetch sees to it that artefacts are in the cache, whole and with the bytes that the lock tells.
func (w *preparation) fetch(list []artefact) error {
	g, ctx := errgroup.WithContext(w.ctx)
	g.SetLimit(downloads)
	d := newDownloader(&w.logins)
	for _, a := range list {
		g.Go(func() error {
			if err := w.cache.fetchOne(ctx, d, a); err != nil {
				return fmt.Errorf("%s: %w", a.fileName(), err)
			}
			return nil
		})
	}
	return g.Wait()
}

func (c *Cache) fetchOne(ctx context.Context, d *downloader, a artefact) error {
	to := c.fileOf(a)
	h, want := a.digest()
	if h == nil {
		return errors.New("the lock file has no hash of it, SHA-256 or SHA-512")
	}
	if isFile(to) {
		touch(to)
		return nil
	}
	from, err := d.open(ctx, a)
	if err != nil {
		return err
	}
	defer from.Close()
	f, err := os.CreateTemp(c.at(filesName), "new-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) //nolint:errcheck // it has another name when all went well
	n, err := io.Copy(io.MultiWriter(f, h), io.LimitReader(from, maxArtefact+1))
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if n > maxArtefact {
		return fmt.Errorf("it has more than %d GiB; download it, and name the file", maxArtefact>>30)
	}
	if got := hex.EncodeToString(h.Sum(nil)); got != want {
		return fmt.Errorf("what came is not what was locked: its hash is %.16s..., want %.16s...", got, want)
	}
	return os.Rename(f.Name(), to)
}

// digest returns a hash that is strong enough to trust what comes from anywhere, and the sum that
// the lock has for it; nil if it has none.
func (a artefact) digest() (h hash.Hash, sum string) {
	if sum := a.Hashes["sha256"]; len(sum) == 2*sha256.Size && isHex(sum) {
		return sha256.New(), strings.ToLower(sum)
	}
	if sum := a.Hashes["sha512"]; len(sum) == 2*sha512.Size && isHex(sum) {
		return sha512.New(), strings.ToLower(sum)
	}
	return nil, "-"
}

func isHex(s string) bool { return s != "" && strings.Trim(s, "0123456789abcdefABCDEF") == "" }

// fileOf is where an artefact is in the cache.
func (c *Cache) fileOf(a artefact) string {
	_, sum := a.digest()
	return c.at(filesName, sum)
}

// A downloader reads from registries.
type downloader struct {
	client *retryablehttp.Client
	logins *logins
}

func newDownloader(l *logins) *downloader {
	client := retryablehttp.NewClient()
	client.Logger = nil
	client.RetryMax = 3
	if t, ok := client.HTTPClient.Transport.(*http.Transport); ok {
		t.ResponseHeaderTimeout = stall
	}
	return &downloader{client, l}
}

// open begins to read an artefact from where the lock file says that it is.
func (d *downloader) open(ctx context.Context, a artefact) (io.ReadCloser, error) {
	if a.Path != "" {
		return os.Open(a.Path)
	}
	if path, ok := strings.CutPrefix(a.URL, "file://"); ok {
		return os.Open(path)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	req, err := retryablehttp.NewRequestWithContext(ctx, http.MethodGet, a.URL, nil)
	if err != nil {
		cancel(nil)
		return nil, err
	}
	res, err := d.client.Do(req)
	if err == nil && wantsLogin(res) {
		if header := d.logins.header(ctx, req.URL); header != "" {
			res.Body.Close()
			req.Header.Set("Authorization", header) // a redirect to another host drops it
			res, err = d.client.Do(req)
		}
	}
	if err != nil {
		cancel(nil)
		return nil, err
	}
	if res.StatusCode != http.StatusOK {
		res.Body.Close()
		cancel(nil)
		hint := ""
		if wantsLogin(res) {
			hint = "; a login for it is taken from ~/.netrc and from the settings of uv, pip and npm"
		}
		return nil, fmt.Errorf("%s answers: %s%s", req.URL.Host, res.Status, hint)
	}
	b := &body{ReadCloser: res.Body, cancel: cancel}
	b.timer = time.AfterFunc(stall, func() { cancel(fmt.Errorf("%s sends nothing any more", req.URL.Host)) })
	return b, nil
}

// wantsLogin reports whether a password may help. Some registries hide what is private.
func wantsLogin(res *http.Response) bool {
	return res.StatusCode == http.StatusUnauthorized || res.StatusCode == http.StatusForbidden || res.StatusCode == http.StatusNotFound
}

// A body is an answer that is given up when nothing comes for a while.
type body struct {
	io.ReadCloser
	cancel context.CancelCauseFunc
	timer  *time.Timer
}

func (b *body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.timer.Reset(stall)
	return n, err
}

func (b *body) Close() error {
	b.timer.Stop()
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}

func removeDir(dir string) { scratch.Remove(dir) } //nolint:errcheck // the cache is pruned
