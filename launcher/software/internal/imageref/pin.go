package imageref

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/registry"
	"github.com/zorilla-grid/zorilla/pilot/image"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Timeouts for asking a registry for the digest of a tag.
const (
	pinTimeout       = 30 * time.Second
	cachedPinTimeout = 10 * time.Second // applies if an earlier answer can be used instead
)

// Pin returns the image with a Reference that ends in the digest to which its tag points now. It makes one
// request for a manifest, or none if the reference has a digest already. If the registry is unavailable, Pin uses the
// digest from an earlier call and calls warn. See [cache.Open] for cacheDir.
func (img Image) Pin(cacheDir string, warn func(string)) (Image, error) {
	if img.Reference == "" || img.Digest() != "" {
		return img, nil
	}

	c, err := cache.Open(cacheDir)
	if err != nil {
		return img, err
	}
	repo, err := registry.Open(img.Reference)
	if err != nil {
		return img, err
	}
	defer repo.Close()

	note := c.Join(cache.Solutions, fmt.Sprintf("image-%x", sha256.Sum256([]byte(repo.String()))))
	text, _ := os.ReadFile(note) // a missing file means that the tag is new
	digest := string(text)
	if localfs.IsFile(c.BlobPath(digest)) {
		ctx, cancel := context.WithTimeout(context.Background(), cachedPinTimeout)
		defer cancel()
		now, err := repo.Digest(ctx)
		switch {
		case errors.Is(err, registry.ErrUnavailable) || errors.Is(err, registry.ErrRateLimit):
			problem := hint.Of(err).Text()
			warn(fmt.Sprintf("using the cached image %s (%.19s), which may be out of date: %s", img.Name, digest, problem))
		case err != nil:
			return img, fmt.Errorf("image %s: %w", img.Name, err)
		default:
			digest = now
		}
	} else if digest, err = addTagged(c, repo); err != nil {
		return img, fmt.Errorf("image %s: %w", img.Name, err)
	}

	if digest != string(text) {
		disk.WriteFile(note, []byte(digest), 0o600) //nolint:errcheck // at worst, the next run needs the registry
	}
	img.Reference += "@" + digest
	return img, nil
}

// Digest returns the digest in the image's Reference, or "".
func (img Image) Digest() string {
	_, digest, _ := strings.Cut(img.Reference, "@")
	return digest
}

// addTagged downloads the manifest with the repository's tag into the cache, and returns its digest.
func addTagged(c *cache.Cache, repo *registry.Repository) (digest string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), pinTimeout)
	defer cancel()
	data, err := repo.Manifest(ctx, "")
	if err != nil {
		return "", err
	}
	digest = fmt.Sprintf("sha256:%x", sha256.Sum256(data))
	_, err = c.ReadBlob(ctx, digest, func() ([]byte, error) { return data, nil })
	return digest, err
}

// Config returns the settings of a pinned image's variant for a processor, and downloads no layer. See [cache.Open] for
// cacheDir.
func (img Image) Config(cacheDir, arch string) (image.Config, error) {
	var settings struct{ Config image.Config }
	c, err := cache.Open(cacheDir)
	if err != nil {
		return settings.Config, err
	}
	repo, err := registry.Open(img.Reference)
	if err != nil {
		return settings.Config, err
	}
	defer repo.Close()

	ctx, cancel := context.WithTimeout(context.Background(), pinTimeout)
	defer cancel()
	variant, err := repo.Image(ctx, img.Digest(), arch, c.ReadBlob)
	if err == nil {
		err = json.Unmarshal(variant.Config, &settings)
	}
	return settings.Config, err
}
