package packages

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/filelock"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/registry"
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
// digest from an earlier call and calls warn. See [OpenCache] for cacheDir.
func (img Image) Pin(cacheDir string, warn func(string)) (Image, error) {
	if img.Reference == "" || img.Digest() != "" {
		return img, nil
	}
	cache, err := OpenCache(cacheDir)
	if err != nil {
		return img, err
	}
	repo, err := registry.Open(img.Reference)
	if err != nil {
		return img, err
	}
	defer repo.Close()
	note := cache.join(solutionsName, fmt.Sprintf("image-%x", sha256.Sum256([]byte(repo.String()))))
	text, _ := os.ReadFile(note) // a missing file means that the tag is new
	digest := string(text)
	if isFile(cache.blobPath(digest)) {
		ctx, cancel := context.WithTimeout(context.Background(), cachedPinTimeout)
		defer cancel()
		now, err := repo.Digest(ctx)
		switch {
		case errors.Is(err, registry.ErrUnavailable) || errors.Is(err, registry.ErrRateLimit):
			problem, _ := hint.Split(err.Error())
			warn(fmt.Sprintf("using the cached image %s (%.19s), which may be out of date: %s", img.Name, digest, problem))
		case err != nil:
			return img, fmt.Errorf("image %s: %w", img.Name, err)
		default:
			digest = now
		}
	} else if digest, err = cache.addTagged(repo); err != nil {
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
func (c *Cache) addTagged(repo *registry.Repository) (digest string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), pinTimeout)
	defer cancel()
	data, err := repo.Manifest(ctx, "")
	if err != nil {
		return "", err
	}
	digest = fmt.Sprintf("sha256:%x", sha256.Sum256(data))
	_, err = c.readBlob(ctx, digest, func() ([]byte, error) { return data, nil })
	return digest, err
}

// readBlob returns the content of a small blob. If the cache lacks the blob, readBlob calls download and caches
// the result.
func (c *Cache) readBlob(ctx context.Context, digest string, download func() ([]byte, error)) ([]byte, error) {
	path := c.blobPath(digest)
	if data, err := os.ReadFile(path); err == nil {
		c.touch(path)
		return data, nil
	}
	data, err := download()
	if err != nil {
		return nil, err
	}
	lock, err := filelock.WaitPath(ctx, c.join(tempLock), filelock.Shared) // protects the unfinished file
	if err != nil {
		return nil, err
	}
	defer filelock.Release(lock)
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil }
	_, err = c.addBlob(ctx, blob{digest, int64(len(data)), open}, io.Discard)
	return data, err
}

// A registryImage is a container image in a registry. Its Reference has a digest.
type registryImage struct{ imageBase }

// identify implements [source].
func (s registryImage) identify(w io.Writer) error {
	if s.Digest() == "" {
		return fmt.Errorf("image %s is not pinned to a digest", s.Name)
	}
	fmt.Fprintln(w, s.Digest())
	return nil
}

// prepare implements [source].
func (s registryImage) prepare(w *preparation) error {
	if !w.platform.linux() {
		return w.platform.notLinux()
	}
	repo, err := registry.Open(s.Reference)
	if err != nil {
		return err
	}
	defer repo.Close()
	ctx, cancel := context.WithTimeout(w.ctx, stallTimeout)
	defer cancel()
	img, err := repo.Image(ctx, s.Digest(), w.platform.goarch(), w.cache.readBlob)
	if err != nil {
		return err
	}
	var blobs []blob
	for _, layer := range img.Layers {
		open := func() (io.ReadCloser, error) { return repo.Blob(w.ctx, layer.Digest) }
		blobs = append(blobs, blob{layer.Digest, layer.Size, open})
	}
	w.set.Digest = s.Digest()
	doing := "pulling " + s.Name
	if !img.SIF {
		return w.addLayers(doing, img.Config, blobs)
	}
	files, err := w.cacheBlobs(doing, blobs)
	if err != nil || w.planOnly {
		return err
	}
	sif, err := image.Open(files[0], image.Options{Arch: w.platform.goarch(), Temp: w.dir})
	if err != nil {
		return err
	}
	sif.Close()
	w.add(files[0], sifName)
	w.unpackImage(sifName)
	return nil
}
