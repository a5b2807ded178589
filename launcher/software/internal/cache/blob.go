package cache

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/pilot/image"
)

// A Blob is a file of an image that is cached under its digest.
type Blob struct {
	Digest string // such as "sha256:HEX"; empty if unknown
	Size   int64
	Open   func() (io.ReadCloser, error)
}

// BlobPath returns the path of a blob in the cache, or "" if the digest is not valid.
func (c *Cache) BlobPath(digest string) string {
	_, sum, _ := strings.Cut(digest, ":")
	if !localfs.IsHex(sum) || (len(sum) != 2*sha256.Size && len(sum) != 4*sha256.Size) {
		return ""
	}
	return c.Join(Files, sum)
}

// AddBlob verifies a blob and stores it, unless the cache has it already. It returns the blob's path. The
// content is also written to counter.
func (c *Cache) AddBlob(b Blob, counter io.Writer) (string, error) {
	path := c.BlobPath(b.Digest)
	if c.Use(path) {
		return path, nil
	}

	from, err := b.Open()
	if err != nil {
		return "", err
	}
	defer from.Close()

	_, name := filepath.Split(path)
	path, err = c.Put(name, func(to io.Writer) error {
		_, err := io.Copy(io.MultiWriter(counter, to), image.Verify(io.LimitReader(from, b.Size), b.Digest))
		return err
	})
	if errors.Is(err, image.ErrCorrupt) {
		return "", hint.Errorf(err, "try again; if the error remains, the image must be pushed or saved again")
	}
	return path, err
}

// ReadBlob returns the content of a small blob. If the cache lacks the blob, ReadBlob calls download and caches
// the result.
func (c *Cache) ReadBlob(_ context.Context, digest string, download func() ([]byte, error)) ([]byte, error) {
	if path := c.BlobPath(digest); c.Use(path) {
		return os.ReadFile(path)
	}
	data, err := download()
	if err != nil {
		return nil, err
	}

	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil }
	_, err = c.AddBlob(Blob{digest, int64(len(data)), open}, io.Discard)
	return data, err
}
