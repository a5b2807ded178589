package held

import (
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const (
	claimPrefix = "claim-"
	minClaim    = 64 << 10 // also covers a bundle's directories and its record
)

// A Claim is one subdirectory's part of a limit on the bytes in a session's directory. Processes on several hosts can
// share the limit without a lock, and without reading each other's files.
//
// A claim is an empty file "claim-BYTES-NAME" beside the subdirectory NAME. It counts while that subdirectory exists,
// or one named NAME-*, which may have hard links to its files. It therefore outlives its process, and ends when any
// process removes the files. A process raises its claim first, and then adds up all claims.
// Two processes that race may both be refused, but are never both accepted.
//
// A nil Claim accepts everything. A Claim is safe for concurrent use.
type Claim struct {
	dir   string
	limit int64

	mu      sync.Mutex
	used    int64
	claimed int64 // the bytes in the file's name; 0 if there is no file
}

// NewClaim returns an empty claim for a subdirectory of a session's directory. It returns nil if limit is 0.
func NewClaim(dir string, limit int64) *Claim {
	if limit == 0 {
		return nil
	}
	return &Claim{dir: dir, limit: limit}
}

// Reserve counts n more bytes, and creates the subdirectory if necessary. If they exceed the limit, the error matches
// [disk.ErrFull].
func (c *Claim) Reserve(n int64) error {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()

	if before := c.claimed; c.used+n > before || before == 0 {
		if err := c.raise(roundUp(min(c.used+n, c.limit+1))); err != nil {
			_ = c.set(before) // otherwise the claim is too high until the subdirectory is removed
			return disk.Error(err)
		}
	}
	c.used += n
	return nil
}

// Release stops counting n bytes.
func (c *Claim) Release(n int64) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()

	c.used -= n
	if lower := roundUp(c.used); lower < c.claimed {
		_ = c.set(lower) // the next call tries again
	}
}

// End removes the claim's file unless it still counts. Call it after the subdirectory has been removed.
func (c *Claim) End() {
	if c != nil {
		_, _ = sumClaims(filepath.Dir(c.dir)) // otherwise the next claim removes it
	}
}

// roundUp adds up to a sixteenth to a number of bytes, so that a growing claim seldom changes.
func roundUp(bytes int64) int64 {
	step := max(minClaim, int64(1)<<bits.Len64(uint64(bytes))/32)
	return max(1, (bytes+step-1)/step) * step
}

func (c *Claim) raise(bytes int64) error {
	if err := os.Mkdir(c.dir, 0o700); err != nil && !os.IsExist(err) {
		return err
	}
	if err := c.set(bytes); err != nil {
		return err
	}

	total, err := sumClaims(filepath.Dir(c.dir))
	if err == nil && total > c.limit {
		return fmt.Errorf("%w in %s, which takes at most %s", disk.ErrFull, filepath.Dir(c.dir), bytesize.Format(c.limit))
	}
	return err
}

// set replaces the claim's file. The new one exists before the old one is removed.
func (c *Claim) set(bytes int64) error {
	if bytes == c.claimed {
		return nil
	}
	if bytes > 0 {
		if err := os.WriteFile(c.file(bytes), nil, 0o600); err != nil {
			return err
		}
	}
	if c.claimed > 0 {
		os.Remove(c.file(c.claimed)) // otherwise only the larger of the two counts
	}
	c.claimed = bytes
	return nil
}

func (c *Claim) file(bytes int64) string {
	return filepath.Join(filepath.Dir(c.dir), fmt.Sprintf("%s%d-%s", claimPrefix, bytes, filepath.Base(c.dir)))
}

// sumClaims returns the bytes that are claimed in a session's directory. It removes the claims that have ended.
func sumClaims(dir string) (total int64, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return 0, err
	}
	largest := make(map[string]int64) // by subdirectory
	for _, e := range entries {
		if e.IsDir() {
			largest[e.Name()] = 0
		}
	}

	for _, e := range entries {
		rest, isClaim := strings.CutPrefix(e.Name(), claimPrefix)
		number, name, _ := strings.Cut(rest, "-")
		bytes, err := strconv.ParseUint(number, 10, 40)
		if !isClaim || err != nil {
			continue
		}

		if _, isListed := largest[name]; !isListed && hasEnded(dir, name, entries) {
			os.Remove(filepath.Join(dir, e.Name()))
			continue
		}
		largest[name] = max(largest[name], int64(bytes))
	}

	for _, bytes := range largest {
		total += bytes
	}
	return total, nil
}

// hasEnded reports whether the claim for a subdirectory that is not among the entries of dir has ended.
func hasEnded(dir, name string, entries []os.DirEntry) bool {
	if slices.ContainsFunc(entries, func(e os.DirEntry) bool { return strings.HasPrefix(e.Name(), name+"-") }) {
		return false
	}
	_, err := os.Lstat(filepath.Join(dir, name)) // it may be newer than the listing
	return os.IsNotExist(err)
}
