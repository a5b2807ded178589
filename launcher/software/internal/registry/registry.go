// Package registry downloads container images from registries, with the user's Docker credentials.
//
// It wraps go-containerregistry, and turns that library's errors into errors with hints. The credentials come from
// ~/.docker/config.json, its credential helpers, or Podman's auth.json. The package caches nothing itself.
package registry

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/image"
)

// The errors of a registry.
var (
	ErrNotFound    = errors.New("not found")
	ErrDenied      = errors.New("access denied")
	ErrRateLimit   = errors.New("rate limit reached")
	ErrUnavailable = errors.New("the registry is unavailable")
)

const (
	// stallTimeout ends a request during which no data arrives.
	stallTimeout = time.Minute
	// maxConfig limits the bytes of an image's configuration.
	maxConfig = 8 << 20
	// maxNesting limits the indexes that refer to further indexes.
	maxNesting = 4
)

// A Repository is a repository in a registry, together with a tag or digest. It is safe for concurrent use.
type Repository struct {
	ref       name.Reference
	puller    *remote.Puller
	transport *http.Transport
}

// Check returns an error if reference does not have the form [HOST/]NAME[:TAG][@DIGEST].
func Check(reference string) error {
	if _, err := name.ParseReference(reference); err != nil {
		return hint.Errorf(errors.New("invalid name of an image"), "use --image docker://[HOST/]NAME[:TAG], with a NAME in lower case")
	}
	return nil
}

// Open returns the repository that a reference names. It does not contact the registry.
func Open(reference string) (*Repository, error) {
	ref, err := name.ParseReference(reference)
	if err != nil {
		return nil, err
	}

	t := &http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           (&net.Dialer{Timeout: 10 * time.Second}).DialContext,
		TLSHandshakeTimeout:   10 * time.Second,
		ResponseHeaderTimeout: stallTimeout,
	}

	puller, err := remote.NewPuller(
		remote.WithAuthFromKeychain(authn.DefaultKeychain),
		remote.WithTransport(rateLimited{t}),
		remote.WithUserAgent("zorilla"),
		remote.WithRetryBackoff(remote.Backoff{Duration: 300 * time.Millisecond, Factor: 3, Steps: 3}),
		// Status 429 needs longer delays; see rateLimited.
		remote.WithRetryStatusCodes(http.StatusInternalServerError, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout),
	)
	if err != nil {
		return nil, err
	}
	return &Repository{ref, puller, t}, nil
}

// Close closes the idle connections to the registry.
func (r *Repository) Close() { r.transport.CloseIdleConnections() }

// String returns the complete reference, such as "index.docker.io/library/debian:latest".
func (r *Repository) String() string { return r.ref.Name() }

// Digest returns the digest to which the tag points. It uses a HEAD request, which Docker Hub does not count as a
// pull.
func (r *Repository) Digest(ctx context.Context) (string, error) {
	d, err := r.puller.Head(ctx, r.ref)
	if err == nil {
		return d.Digest.String(), nil
	}
	err = r.explain(err)
	if slices.ContainsFunc([]error{ErrNotFound, ErrDenied, ErrRateLimit, ErrUnavailable}, func(known error) bool { return errors.Is(err, known) }) {
		return "", err
	}
	got, err := r.puller.Get(ctx, r.ref) // some registries send no digest in reply to HEAD
	if err != nil {
		return "", r.explain(err)
	}
	return got.Digest.String(), nil
}

// Manifest downloads the manifest or index with a digest. An empty digest stands for the repository's tag.
func (r *Repository) Manifest(ctx context.Context, digest string) ([]byte, error) {
	ref := r.ref
	if digest != "" {
		ref = ref.Context().Digest(digest)
	}
	d, err := r.puller.Get(ctx, ref)
	if err != nil {
		return nil, r.explain(err)
	}
	return d.Manifest, nil
}

// An Image describes the files of an image for one platform.
type Image struct {
	Config []byte // the configuration, in JSON
	Layers []Layer
	SIF    bool // the only layer is a SIF file, and Config is nil
}

// A Layer is a file that [Repository.Blob] downloads.
type Layer struct {
	Digest string
	Size   int64
}

// A Cache returns the content of the manifest or configuration with a digest. It calls download if it lacks that
// content.
type Cache func(ctx context.Context, digest string, download func() ([]byte, error)) ([]byte, error)

// sifMediaType is the type of the layer that "apptainer push" uploads.
const sifMediaType = "application/vnd.sylabs.sif.layer.v1.sif"

// Image returns the image for Linux on a GOARCH from the manifest or index with a digest. The error is an
// [*image.PlatformError] if there is no such image.
func (r *Repository) Image(ctx context.Context, digest, arch string, cache Cache) (*Image, error) {
	for range maxNesting {
		data, err := cache(ctx, digest, func() ([]byte, error) { return r.Manifest(ctx, digest) })
		if err != nil {
			return nil, err
		}
		var doc struct {
			v1.Manifest
			Manifests []v1.Descriptor
		}
		if err := json.Unmarshal(data, &doc); err != nil {
			return nil, fmt.Errorf("invalid manifest: %w", err)
		}
		if len(doc.Manifests) == 0 {
			return r.describe(ctx, &doc.Manifest, arch, cache)
		}
		if digest, err = choose(doc.Manifests, arch); err != nil {
			return nil, err
		}
	}
	return nil, errors.New("invalid manifest: the indexes are nested too deeply")
}

// choose returns the digest of the entry of an index for Linux on arch. Of several variants, it returns the lowest,
// which runs on the most processors.
func choose(index []v1.Descriptor, arch string) (string, error) {
	var best *v1.Descriptor
	mismatch := &image.PlatformError{Want: "linux/" + arch}
	for _, d := range index {
		if d.Platform == nil {
			d.Platform = &v1.Platform{OS: "linux", Architecture: arch, Variant: "~"} // sorts after all stated variants
		}
		switch platform := d.Platform.OS + "/" + d.Platform.Architecture; {
		case platform == "unknown/unknown": // an attestation
		case platform != mismatch.Want:
			mismatch.Have = append(mismatch.Have, platform)
		case best == nil || d.Platform.Variant < best.Platform.Variant:
			best = &d
		}
	}
	if best == nil {
		return "", mismatch
	}
	return best.Digest.String(), nil
}

// describe returns the image of a manifest, and checks its platform.
func (r *Repository) describe(ctx context.Context, m *v1.Manifest, arch string, cache Cache) (*Image, error) {
	img := new(Image)
	for _, d := range m.Layers {
		img.Layers = append(img.Layers, Layer{d.Digest.String(), d.Size})
	}
	if len(m.Layers) == 1 && m.Layers[0].MediaType == sifMediaType {
		img.SIF = true
		return img, nil
	}

	if !m.Config.MediaType.IsConfig() {
		return nil, hint.Errorf(fmt.Errorf("%w: the manifest is obsolete, or does not describe a container image", image.ErrFormat),
			"convert it with skopeo copy docker://%s oci-archive:image.tar, and use --image image.tar", r.ref.Context())
	}

	digest := m.Config.Digest.String()
	var err error
	img.Config, err = cache(ctx, digest, func() ([]byte, error) {
		blob, err := r.Blob(ctx, digest)
		if err != nil {
			return nil, err
		}
		defer blob.Close()
		return io.ReadAll(io.LimitReader(blob, maxConfig))
	})
	if err != nil {
		return nil, err
	}

	config := v1.Platform{OS: "linux", Architecture: arch}
	if err := json.Unmarshal(img.Config, &config); err != nil {
		return nil, fmt.Errorf("invalid configuration: %w", err)
	}
	if have := cmp.Or(config.OS, "linux") + "/" + cmp.Or(config.Architecture, arch); have != "linux/"+arch {
		return nil, &image.PlatformError{Want: "linux/" + arch, Have: []string{have}}
	}
	return img, nil
}

// Blob opens a layer or a configuration. Reading fails if no data arrives for a minute, or if the content does
// not match the digest.
func (r *Repository) Blob(ctx context.Context, digest string) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	b := &blobReader{repo: r, cancel: cancel, cause: func() error { return context.Cause(ctx) }}
	b.timer = time.AfterFunc(stallTimeout, func() { cancel(errors.New("the download has stalled")) })
	layer, err := r.puller.Layer(ctx, r.ref.Context().Digest(digest))
	if err == nil {
		b.body, err = layer.Compressed()
	}
	if err != nil {
		b.Close()
		return nil, r.explain(err)
	}
	return b, nil
}

type blobReader struct {
	repo   *Repository
	body   io.ReadCloser
	timer  *time.Timer
	cancel context.CancelCauseFunc
	cause  func() error // returns the reason why the request was cancelled, or nil
}

func (b *blobReader) Read(p []byte) (int, error) {
	n, err := b.body.Read(p)
	b.timer.Reset(stallTimeout)
	if err == nil || err == io.EOF {
		return n, err
	}
	if cause := b.cause(); cause != nil {
		return n, cause
	}
	if explained := b.repo.explain(err); errors.Is(explained, ErrUnavailable) {
		return n, explained
	}
	return n, fmt.Errorf("%w: %w", image.ErrCorrupt, err) // the library has compared the digest
}

func (b *blobReader) Close() error {
	b.timer.Stop()
	defer b.cancel(nil)
	if b.body == nil {
		return nil
	}
	return b.body.Close()
}

// explain classifies an error of go-containerregistry, and adds a hint. It omits the URL of the request, which may
// contain a token.
func (r *Repository) explain(err error) error {
	host := r.ref.Context().RegistryStr()
	login := "docker login " + host
	if host == name.DefaultRegistry {
		login = "docker login"
	}

	if reply, ok := errors.AsType[*transport.Error](err); ok {
		switch code := reply.StatusCode; {
		case code == http.StatusNotFound:
			return hint.Errorf(fmt.Errorf("%w at %s", ErrNotFound, host), "check the name and the tag; to list the tags, run skopeo list-tags docker://%s", r.ref.Context())
		case code == http.StatusUnauthorized || code == http.StatusForbidden:
			return hint.Errorf(fmt.Errorf("%w by %s: the login is missing or wrong, or the image does not exist", ErrDenied, host), "check the name, or run %s", login)
		case code == http.StatusTooManyRequests:
			return hint.Errorf(fmt.Errorf("%w at %s (429 Too Many Requests)", ErrRateLimit, host), "try again later, or get a higher limit with %s", login)
		case code >= http.StatusInternalServerError:
			return hint.Errorf(fmt.Errorf("%w: %s returned %d %s", ErrUnavailable, host, code, http.StatusText(code)), "try again later")
		default:
			return fmt.Errorf("%s returned %d %s", host, code, http.StatusText(code))
		}
	}

	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err
	}
	if _, ok := errors.AsType[net.Error](err); ok || errors.Is(err, io.ErrUnexpectedEOF) {
		return hint.Errorf(fmt.Errorf("%w: %s: %w", ErrUnavailable, host, err), "check the name and your network; to use a proxy, set HTTPS_PROXY=URL")
	}
	return err
}
