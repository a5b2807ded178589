package packages

import (
	"context"
	"errors"
)

// Download returns the file in a cache that has a SHA-256, and fetches it from a URL if it is not there. See
// [OpenCache] for dir. It calls begin before it fetches.
func Download(ctx context.Context, dir, url, sha256 string, begin func()) (path string, err error) {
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
	if path = c.fileOf(a); isFile(path) {
		return path, nil // its time stays: another run may be sending it
	}
	begin()
	err = c.fetchOne(ctx, newDownloader(new(logins)), a)
	return path, errors.Join(err, c.prune(MaxCache))
}
