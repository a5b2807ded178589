package packages

import (
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/go-retryablehttp"
	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Limits on downloads.
const (
	maxDownloads = 8           // concurrent downloads
	maxArtefact  = 8 << 30     // bytes per artefact
	stallTimeout = time.Minute // timeout while no data arrives
	maxResumes   = 20          // resumptions per download
)

// fetch downloads the Python packages that are not in the cache, and verifies each against the hash in the lock
// file.
func (w *preparation) fetch(list []artefact) error {
	d := newDownloader(&w.logins)
	d.forbidden = uvOffline()
	return w.fetchWith(d, list)
}

// fetchWith is like fetch, but uses the given downloader.
func (w *preparation) fetchWith(d *downloader, list []artefact) error {
	for _, a := range list {
		if err := cmp.Or(w.checkFile(a.Path), w.checkFile(a.URL)); err != nil {
			return err
		}
	}
	g, ctx := errgroup.WithContext(w.ctx)
	g.SetLimit(maxDownloads)
	d.step = progress.Start(ctx, "downloading packages", 0)
	defer d.step.End()
	for _, a := range list {
		if !isFile(w.cache.fileOf(a)) {
			d.step.Add(0, a.Size)
		}
	}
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
		return errors.New("the lock file has no SHA-256 or SHA-512 hash for this file")
	}
	if isFile(to) {
		c.touch(to)
		return nil
	}
	from, err := d.open(ctx, a)
	if err != nil {
		return err
	}
	defer from.Close()
	f, err := os.CreateTemp(c.join(filesName), "new-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // has no effect after the rename
	n, err := io.Copy(io.MultiWriter(f, h, d.step), io.LimitReader(from, maxArtefact+1))
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if n > maxArtefact {
		return hint.Errorf(fmt.Errorf("the file exceeds the download limit of %d GiB", maxArtefact>>30), "download the file yourself, and give its local path")
	}
	if got := hex.EncodeToString(h.Sum(nil)); got != want && want != "" {
		return fmt.Errorf("the download does not match the expected hash: got %.16s..., want %.16s...", got, want) //nolint:staticcheck // the dots mark a shortened hash
	}
	return os.Rename(f.Name(), to)
}

// digest returns a new hash that is strong enough to verify data from an untrusted source, and the sum
// that the lock file has for it. The hash is nil if the lock file has neither a SHA-256 nor a SHA-512,
// unless the artefact allows a weak hash. The sum of such an artefact is empty if it has no hash.
func (a artefact) digest() (h hash.Hash, sum string) {
	if sum := a.Hashes["sha256"]; len(sum) == 2*sha256.Size && isHex(sum) {
		return sha256.New(), strings.ToLower(sum)
	}
	if sum := a.Hashes["sha512"]; len(sum) == 2*sha512.Size && isHex(sum) {
		return sha512.New(), strings.ToLower(sum)
	}
	if !a.allowWeak {
		return nil, "-"
	}
	if sum := a.Hashes["md5"]; len(sum) == 2*md5.Size && isHex(sum) {
		return md5.New(), strings.ToLower(sum)
	}
	return md5.New(), ""
}

func isHex(s string) bool { return s != "" && strings.Trim(s, "0123456789abcdefABCDEF") == "" }

// fileOf returns the path of an artefact in the cache. An artefact without a hash is identified by its URL.
func (c *Cache) fileOf(a artefact) string {
	_, sum := a.digest()
	if sum == "" {
		sum = fmt.Sprintf("url-%x", sha256.Sum256([]byte(a.URL)))
	}
	return c.join(filesName, sum)
}

// A downloader downloads files from registries.
type downloader struct {
	client  *retryablehttp.Client
	logins  *logins
	step    *progress.Step // counts the downloaded bytes
	relayed bool           // connections go through another machine, which can read unencrypted data

	forbidden prohibition // if set, only local files can be opened
}

func newDownloader(l *logins) *downloader {
	client := retryablehttp.NewClient()
	client.Logger = nil
	client.RetryMax = 3
	if t, ok := client.HTTPClient.Transport.(*http.Transport); ok {
		t.ResponseHeaderTimeout = stallTimeout
	}
	return &downloader{client: client, logins: l, step: new(progress.Step)}
}

// open opens an artefact at the path or URL that the lock file gives.
func (d *downloader) open(ctx context.Context, a artefact) (io.ReadCloser, error) {
	if a.Path != "" {
		return os.Open(a.Path)
	}
	if path, ok := strings.CutPrefix(a.URL, "file://"); ok {
		return os.Open(path)
	}
	if err := d.forbidden.check("it"); err != nil {
		return nil, err
	}
	r := &resuming{get: func(from int64) (io.ReadCloser, error) { return d.get(ctx, a.URL, from) }}
	var err error
	r.ReadCloser, err = r.get(0)
	if b, ok := r.ReadCloser.(*body); ok && a.Size == 0 { // the lock file has no size
		d.step.Add(0, max(0, b.length))
	}
	return r, err
}

// resuming reads an HTTP response body, and requests the rest if the connection breaks.
type resuming struct {
	io.ReadCloser
	get        func(from int64) (io.ReadCloser, error)
	read, from int64 // bytes read in total, and before the current response
	resumes    int
}

func (r *resuming) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	r.read += int64(n)
	if err == nil || err == io.EOF || r.read == r.from || r.resumes == maxResumes {
		return n, err
	}
	r.from, r.resumes = r.read, r.resumes+1
	rest, resumeErr := r.get(r.read)
	if resumeErr != nil {
		return n, fmt.Errorf("%w; resuming the download: %w", err, resumeErr)
	}
	r.Close()
	r.ReadCloser = rest
	return n, nil
}

// get requests url and returns its content, starting at offset from.
func (d *downloader) get(ctx context.Context, url string, from int64) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	req, err := retryablehttp.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		cancel(nil)
		return nil, err
	}
	req.Header.Set("Accept-Encoding", "identity") // offsets and hashes refer to the file's own bytes
	if from > 0 {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-", from))
	}
	res, err := d.client.Do(req)
	if err == nil && mayNeedLogin(res) && (!d.relayed || req.URL.Scheme == "https") {
		if header := d.logins.header(ctx, req.URL); header != "" {
			res.Body.Close()
			req.Header.Set("Authorization", header) // a redirect to another host drops this header
			res, err = d.client.Do(req)
		}
	}
	if err != nil {
		cancel(nil)
		if _, ok := errors.AsType[*net.OpError](err); ok {
			err = unreachable{err}
		}
		return nil, err
	}
	if res.StatusCode != http.StatusOK && res.StatusCode != http.StatusPartialContent {
		res.Body.Close()
		cancel(nil)
		err := fmt.Errorf("%s returned %s", req.URL.Host, res.Status)
		if mayNeedLogin(res) {
			err = hint.Errorf(err, "if the server needs a login, add it to ~/.netrc or to the settings of uv, pip, npm or conda")
		}
		if res.StatusCode == http.StatusForbidden {
			err = unreachable{err}
		}
		return nil, err
	}
	b := &body{ReadCloser: res.Body, length: res.ContentLength, cancel: cancel}
	b.timer = time.AfterFunc(stallTimeout, func() { cancel(fmt.Errorf("the download from %s stalled", req.URL.Host)) })
	if res.StatusCode == http.StatusOK { // the server sent the whole file: skip to the offset
		if _, err := io.CopyN(io.Discard, b, from); err != nil {
			b.Close()
			return nil, err
		}
	}
	return b, nil
}

// mayNeedLogin reports whether a request may succeed with a login. That includes 404, because some
// registries hide private packages.
func mayNeedLogin(res *http.Response) bool {
	return res.StatusCode == http.StatusUnauthorized || res.StatusCode == http.StatusForbidden || res.StatusCode == http.StatusNotFound
}

// A body is an HTTP response body whose request is canceled if no data arrives for stallTimeout.
type body struct {
	io.ReadCloser
	length int64 // -1 if unknown
	cancel context.CancelCauseFunc
	timer  *time.Timer
}

func (b *body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.timer.Reset(stallTimeout)
	return n, err
}

func (b *body) Close() error {
	b.timer.Stop()
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}

func removeDir(dir string) { disk.Remove(dir) } //nolint:errcheck // pruning the cache removes leftovers
