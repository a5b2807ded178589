package cache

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
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/go-retryablehttp"
	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
)

// Limits on downloads.
const (
	MaxDownloads = 8           // concurrent downloads
	maxFileBytes = 8 << 30     // bytes per file
	StallTimeout = time.Minute // timeout while no data arrives
	maxResumes   = 20          // resumptions per download
)

// Fetch downloads the files that are not in the cache, and verifies each against its hash.
func (c *Cache) Fetch(ctx context.Context, access *Access, files []File) error {
	d := newDownloader(access)
	if base, ok := d.client.HTTPClient.Transport.(*http.Transport); ok && access.Transport != nil {
		defer base.CloseIdleConnections()
		d.client.HTTPClient.Transport = access.Transport(base)
	}

	d.step = progress.Start(ctx, "downloading packages", 0)
	defer d.step.End()
	for _, a := range files {
		if !localfs.IsFile(c.PathOf(a)) {
			d.step.Add(0, a.Size)
		}
	}

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(MaxDownloads)
	for _, a := range files {
		g.Go(func() error {
			err := c.fetchOne(ctx, d, a)
			if err != nil && a.Path != "" && strings.HasPrefix(a.URL, "http") { // the local copy is damaged
				a.Path = ""
				err = c.fetchOne(ctx, d, a)
			}
			if err == nil {
				return nil
			}

			if access.Missing != nil && ctx.Err() == nil {
				access.Missing(a)
			}
			return fmt.Errorf("%s: %w", a.FileName(), err)
		})
	}
	return g.Wait()
}

func (c *Cache) fetchOne(ctx context.Context, d *downloader, a File) error {
	h, want := a.digest()
	if h == nil {
		return errors.New("the lock file has no SHA-256 or SHA-512 hash for this file")
	}
	if c.Use(c.PathOf(a)) {
		return nil
	}

	unlock, err := c.Lock(ctx, c.PathOf(a), func() {}) // the step of the download shows the wait
	if err != nil {
		return err
	}
	defer unlock()
	if c.Use(c.PathOf(a)) {
		return nil
	}

	from, err := d.open(ctx, a)
	if err != nil {
		return err
	}
	defer from.Close()

	_, err = c.Put(filepath.Base(c.PathOf(a)), func(to io.Writer) error {
		n, err := io.Copy(io.MultiWriter(to, h, d.step), io.LimitReader(from, maxFileBytes+1))
		if err != nil {
			return err
		}
		if n > maxFileBytes {
			return hint.Errorf(fmt.Errorf("the file exceeds the download limit of %d GiB", maxFileBytes>>30), "download the file yourself, and give its local path")
		}
		if got := hex.EncodeToString(h.Sum(nil)); got != want && want != "" {
			return fmt.Errorf("the download does not match the expected hash: got %.16s..., want %.16s...", got, want) //nolint:staticcheck // the dots mark a shortened hash
		}
		return nil
	})
	return err
}

// digest returns a new hash that is strong enough to verify data from an untrusted source, and the sum
// that the lock file has for it. The hash is nil if the lock file has neither a SHA-256 nor a SHA-512,
// unless the file allows a weak hash. The sum of such a file is empty if it has no hash.
func (f File) digest() (h hash.Hash, sum string) {
	if sum := f.Hashes["sha256"]; len(sum) == 2*sha256.Size && localfs.IsHex(sum) {
		return sha256.New(), strings.ToLower(sum)
	}
	if sum := f.Hashes["sha512"]; len(sum) == 2*sha512.Size && localfs.IsHex(sum) {
		return sha512.New(), strings.ToLower(sum)
	}
	if !f.AllowWeak {
		return nil, "-"
	}
	if sum := f.Hashes["md5"]; len(sum) == 2*md5.Size && localfs.IsHex(sum) {
		return md5.New(), strings.ToLower(sum)
	}
	return md5.New(), ""
}

// PathOf returns the path of a file in the cache. A file without a hash is identified by its URL.
func (c *Cache) PathOf(a File) string {
	_, sum := a.digest()
	if sum == "" {
		sum = fmt.Sprintf("url-%x", sha256.Sum256([]byte(a.URL)))
	}
	return c.Join(Files, sum)
}

// A downloader downloads files from registries.
type downloader struct {
	*Access
	client  *retryablehttp.Client
	step    *progress.Step // counts the downloaded bytes
	relayed bool           // connections go through another machine, which can read unencrypted data
}

func newDownloader(access *Access) *downloader {
	client := retryablehttp.NewClient()
	client.Logger = nil
	client.RetryMax = 3
	if t, ok := client.HTTPClient.Transport.(*http.Transport); ok {
		t.ResponseHeaderTimeout = StallTimeout
	}
	return &downloader{client: client, Access: access, step: new(progress.Step)}
}

// open opens a file at the path or URL that the lock file gives.
func (d *downloader) open(ctx context.Context, a File) (io.ReadCloser, error) {
	if path := a.LocalPath(); path != "" {
		return os.Open(path)
	}
	if err := d.Forbidden.Check("it"); err != nil {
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
	cannotResume := r.read == r.from || r.resumes == maxResumes
	if err == nil || err == io.EOF || cannotResume {
		return n, err
	}
	r.from = r.read
	r.resumes = r.resumes + 1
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
	mayLogIn := !d.relayed || req.URL.Scheme == "https"
	if err == nil && mayNeedLogin(res) && mayLogIn {
		if header := d.Logins.header(ctx, req.URL); header != "" {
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
	b.timer = time.AfterFunc(StallTimeout, func() { cancel(fmt.Errorf("the download from %s stalled", req.URL.Host)) })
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

// A body is an HTTP response body whose request is canceled if no data arrives for [StallTimeout].
type body struct {
	io.ReadCloser
	length int64 // -1 if unknown
	cancel context.CancelCauseFunc
	timer  *time.Timer
}

func (b *body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.timer.Reset(StallTimeout)
	return n, err
}

func (b *body) Close() error {
	b.timer.Stop()
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}

// ErrUnreachable reports that a server could not be reached or denied access. The download may succeed
// from another machine.
var ErrUnreachable = errors.New("server is unreachable")

// unreachable wraps an error so that it matches [ErrUnreachable].
type unreachable struct{ error }

func (u unreachable) Unwrap() []error { return []error{u.error, ErrUnreachable} }

// Dial opens a connection.
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

// Download returns the path of the cached file with the given SHA-256. If the file is not in the cache,
// Download calls begin and then downloads it from url. See [Open] for dir. The dial function connects
// to servers; nil means this machine's default way of connecting.
func Download(ctx context.Context, dir, url, sha256 string, dial Dial, begin func()) (path string, err error) {
	c, err := Open(dir)
	if err != nil {
		return "", err
	}

	a := File{URL: url, Hashes: map[string]string{"sha256": sha256}}
	path = c.PathOf(a)
	if localfs.IsFile(path) {
		return path, nil // keep the modification time: another run may be sending the file
	}
	begin()

	d := newDownloader(new(Access))
	defer d.client.HTTPClient.CloseIdleConnections()
	d.client.RetryWaitMin /= 10 // give up quickly, because another machine may reach the server
	if t, ok := d.client.HTTPClient.Transport.(*http.Transport); ok && dial != nil {
		t.DialContext = dial
		t.Proxy = nil
		d.relayed = true
	}

	d.step = progress.Start(ctx, "downloading "+a.FileName(), 0)
	defer d.step.End()
	err = c.fetchOne(ctx, d, a)
	return path, errors.Join(err, c.Prune(MaxBytes, nil))
}

// LocalFile returns the file for a package file on this machine.
func LocalFile(path string) (File, error) {
	f, err := os.Open(path)
	if err != nil {
		return File{}, err
	}
	defer f.Close()
	h := sha256.New()
	size, err := io.Copy(h, f)
	return File{Path: path, Size: size, Hashes: map[string]string{"sha256": hex.EncodeToString(h.Sum(nil))}}, err
}

// A File is a file of a package, such as a wheel or a source archive.
type File struct {
	Name   string            `toml:"name,omitempty"`
	URL    string            `toml:"url,omitempty"`
	Path   string            `toml:"path,omitempty"`
	Size   int64             `toml:"size,omitempty"`
	Hashes map[string]string `toml:"hashes"`

	// AllowWeak permits a file that has only an MD5 hash, or no hash. Conda's lock files often have no other.
	AllowWeak bool `toml:"-"`
}

// LocalPath returns the path from which the file is read, or "" if it must be downloaded.
func (f File) LocalPath() string {
	if path := pydist.PathOfURL(f.URL); f.Path == "" && path != f.URL {
		return path
	}
	return f.Path
}

// FileName returns the file's original file name.
func (f File) FileName() string {
	if f.Name != "" {
		return path.Base(f.Name)
	}
	name := path.Base(cmp.Or(filepath.ToSlash(f.Path), f.URL))
	if u, err := url.Parse(f.URL); f.Path == "" && err == nil {
		name = path.Base(u.Path)
	}
	return name
}
